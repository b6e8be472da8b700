#include "process.h"

#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>

/* Replaces the C library's function. libdispatch gives each of its workers a nice value of its own, which undoes the
 * operator's in nearly all threads, and is fatal under `SystemCallFilter=~@resources`. It has no setting for that. */
int setpriority(int kind, id_t id, int value) {
    (void)kind, (void)id, (void)value;
    return 0;
}

/* A handler that is there already is a profiler's. */
static void ignore(int number) {
    struct sigaction former;
    if (sigaction(number, NULL, &former) == 0 && former.sa_handler == SIG_DFL) signal(number, SIG_IGN);
}

void martlet_ignore_stray_signals(void) {
    const int numbers[] = {SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) ignore(numbers[i]);
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) ignore(number);
}

int martlet_ignores_signal(int number) {
    struct sigaction action;
    return sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

extern char **environ;

const char *martlet_environment_entry(long index) { return environ ? environ[index] : NULL; }

void martlet_name_process(const char *name) { prctl(PR_SET_NAME, name); }

int martlet_adopt_orphans(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1L, 0L, 0L, 0L); }

int martlet_open_child_exits(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGCHLD);
    return signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC);
}

int martlet_signal_process(int directory, int number) {
    return (int)syscall(SYS_pidfd_send_signal, directory, number, NULL, 0);
}

static void *pass(void *gate) {
    pthread_mutex_lock(gate);
    pthread_mutex_unlock(gate);
    return NULL;
}

void martlet_require_threads(int wanted) {
    pthread_mutex_t gate = PTHREAD_MUTEX_INITIALIZER;
    pthread_t threads[wanted];
    int count = 0;
    pthread_mutex_lock(&gate);
    while (count < wanted && pthread_create(&threads[count], NULL, pass, &gate) == 0) count++;
    pthread_mutex_unlock(&gate);
    for (int i = 0; i < count; i++) pthread_join(threads[i], NULL);
    if (count == wanted) return;
    fprintf(stderr,
            "cannot start %d more threads, only %d; raise TasksMax, LimitNPROC or the container's limit of pids by %d\n",
            wanted, count, wanted - count);
    exit(1);
}
