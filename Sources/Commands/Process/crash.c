/* Prints where a program has crashed. The Swift runtime leaves that to swift-backtrace, which a single copied file
 * lacks. The report has addresses of code only, because registers and memory may hold clients' data. */
#include "process.h"

#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <unistd.h>
#include <unwind.h>

enum { frame_limit = 64, patience_milliseconds = 1000 };

/* The linker's symbols for the start of the program and the end of its code. */
extern const char __ehdr_start[], _etext[];

static const char *const signal_names[] = {
    [SIGILL] = "SIGILL", [SIGTRAP] = "SIGTRAP", [SIGABRT] = "SIGABRT",
    [SIGBUS] = "SIGBUS", [SIGFPE] = "SIGFPE",   [SIGSEGV] = "SIGSEGV",
};

/* A signal handler may neither allocate nor call printf. */
struct line {
    char text[64 + frame_limit * sizeof " 0x0123456789abcdef"];
    size_t length;
    int frames;
};

static void append(struct line *line, const char *text) {
    while (*text) line->text[line->length++] = *text++;
}

static void append_digits(struct line *line, uintptr_t number) {
    if (number >= 16) append_digits(line, number / 16);
    line->text[line->length++] = "0123456789abcdef"[number % 16];
}

/* One write keeps other threads' log lines out of it. A pipe that nobody reads must not keep the process alive. */
static void print(struct line *line) {
    append(line, "\n");
    struct pollfd errors = {.fd = STDERR_FILENO, .events = POLLOUT};
    if (poll(&errors, 1, patience_milliseconds) == 1 && errors.revents == POLLOUT) {
        (void)!write(STDERR_FILENO, line->text, line->length);
    }
    line->length = 0;
}

static _Unwind_Reason_Code append_frame(struct _Unwind_Context *context, void *argument) {
    struct line *line = argument;
    int is_interrupted = 0;
    uintptr_t address = _Unwind_GetIPInfo(context, &is_interrupted);
    /* The frames before the interrupted one are the handler's. */
    if (line->frames == 0 && !is_interrupted) return _URC_NO_REASON;
    /* A return address may belong to the line after the call. */
    if (!is_interrupted) address--;
    if (address >= (uintptr_t)__ehdr_start && address < (uintptr_t)_etext) {
        append(line, " 0x");
        append_digits(line, address - (uintptr_t)__ehdr_start);
    }
    return ++line->frames < frame_limit ? _URC_NO_REASON : _URC_END_OF_STACK;
}

static void report(int number) {
    struct line line = {0};
    /* The signal is printed first, because a damaged stack ends the process in the unwinder. */
    append(&line, "\nProgram crashed: ");
    append(&line, signal_names[number]);
    print(&line);
    append(&line, "Backtrace:");
    _Unwind_Backtrace(append_frame, &line);
    print(&line);
    /* Not SA_RESETHAND: a second thread with the same fault would end the process before the report. */
    signal(number, SIG_DFL);
    raise(number);
    /* The kernel drops that signal for process 1 of a container. */
    if (getpid() == 1) _exit(128 + number);
}

void martlet_report_crashes(void) {
    struct sigaction action = {.sa_handler = report};
    sigfillset(&action.sa_mask);
    for (size_t number = 0; number < sizeof signal_names / sizeof *signal_names; number++) {
        if (signal_names[number]) sigaction((int)number, &action, NULL);
    }
}
