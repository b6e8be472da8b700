// The least processor time that three members can take for the everyday load of `martlet-bench compare`.
//
//     cc -O2 -o floor Benchmarks/Scripts/floor.c -lm && ./floor DIRECTORY WRITES_A_SECOND SECONDS
//
// Each member is one thread that makes only the calls that the protocol needs: the messages of a put, a read and a
// heartbeat over TCP, and a direct write and a sync for each entry. There is no HTTP/2, TLS, store or backend. A member
// syncs on the thread that serves its sockets, so a disk that hangs would stop it.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <fcntl.h>
#include <math.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PUT, APPEND, ACKNOWLEDGE, COMMIT, READ, READ_INDEX, READ_INDEX_RESPONSE, BEAT, BEAT_RESPONSE, REPLY };
enum { LEADER = 0, CLIENT = 3, PAGE = 4096, LONGEST = 32 << 10, LOG_BYTES = 8 << 20, VALUE_BYTES = 2000 };
struct header { int type, size, number; };

// By owner and by the other end.
static int sockets[4][4];
static _Alignas(PAGE) char sectors[LONGEST];

static double seconds_of(clockid_t clock) {
    struct timespec time;
    if (clock_gettime(clock, &time)) errx(1, "a member has ended");
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void link_up(int a, int b) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    sockets[a][b] = socket(AF_INET, SOCK_STREAM, 0);
    if (bind(listener, (void *)&address, length) || listen(listener, 1) ||
        getsockname(listener, (void *)&address, &length) || connect(sockets[a][b], (void *)&address, length))
        err(1, "connect");
    sockets[b][a] = accept(listener, NULL, NULL);
    close(listener);
    setsockopt(sockets[a][b], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    setsockopt(sockets[b][a], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
}

static void post(int from, int to, int type, int size, int number) {
    static char message[LONGEST];
    memcpy(message, &(struct header){type, size, number}, sizeof(struct header));
    if (write(sockets[from][to], message, sizeof(struct header) + size) < 0) err(1, "write");
}

static void broadcast(int type, int size, int number) {
    for (int follower = 1; follower < 3; follower++) post(LEADER, follower, type, size, number);
}

static void store(int file, int size) {
    static off_t offset;
    if (offset > LOG_BYTES - LONGEST) offset = 0;
    if (pwrite(file, sectors, (size / PAGE + 1) * PAGE, offset) < 0 || fdatasync(file)) err(1, "log");
    offset += size / PAGE * PAGE;
}

static void handle(int self, int from, struct header message, int file) {
    static int last, committed, reads, confirmed;
    switch (message.type) {
    case PUT:
        if (self != LEADER) return post(self, LEADER, PUT, message.size, 0);
        broadcast(APPEND, message.size, ++last);
        return store(file, message.size);
    case APPEND:
        store(file, message.size);
        return post(self, LEADER, ACKNOWLEDGE, 0, message.number);
    case ACKNOWLEDGE:
        if (message.number <= committed) return;
        broadcast(COMMIT, 0, committed = message.number);
        // fall through
    case COMMIT:  // The watch's event, and the response with it.
    case READ_INDEX_RESPONSE: return post(self, CLIENT, REPLY, VALUE_BYTES, 0);
    case READ: return self == LEADER ? broadcast(BEAT, 0, ++reads) : post(self, LEADER, READ_INDEX, 0, 0);
    case READ_INDEX: return post(self, from, READ_INDEX_RESPONSE, 0, 0);
    case BEAT: return post(self, LEADER, BEAT_RESPONSE, 0, message.number);
    case BEAT_RESPONSE:
        for (; confirmed < message.number; confirmed++) post(self, CLIENT, REPLY, VALUE_BYTES, 0);
    }
}

static void serve(int self, int file) {
    static char input[4][8 * LONGEST];
    size_t held[4] = {0};
    int poll = epoll_create1(0);
    for (int other = 0; other < 4; other++)
        if (other != self)
            epoll_ctl(poll, EPOLL_CTL_ADD, sockets[self][other], &(struct epoll_event){EPOLLIN, {.u32 = other}});
    for (double tick = 0;;) {
        double now = seconds_of(CLOCK_MONOTONIC);
        if (self == LEADER && now >= tick) broadcast(BEAT, 0, 0), tick = now + 0.1;
        struct epoll_event events[4];
        int count = epoll_wait(poll, events, 4, self == LEADER ? (int)ceil((tick - now) * 1000) : -1);
        for (int i = 0; i < count; i++) {
            int from = events[i].data.u32;
            ssize_t got = read(sockets[self][from], input[from] + held[from], sizeof input[from] - held[from]);
            if (got <= 0) err(1, "read");
            size_t end = held[from] + got, done = 0;
            for (struct header message; end - done >= sizeof message; done += sizeof message + message.size) {
                memcpy(&message, input[from] + done, sizeof message);
                if (end - done < sizeof message + message.size) break;
                handle(self, from, message, file);
            }
            memmove(input[from], input[from] + done, held[from] = end - done);
        }
    }
}

static double processor_seconds(const pid_t *members) {
    double sum = 0;
    for (int i = 0; i < 3; i++) {
        clockid_t clock;
        if (clock_getcpuclockid(members[i], &clock)) errx(1, "a member has ended");
        sum += seconds_of(clock);
    }
    return sum;
}

int main(int count, char **arguments) {
    if (count != 4 || atof(arguments[3]) <= 0) errx(2, "usage: floor DIRECTORY WRITES_A_SECOND SECONDS");
    double rate = atof(arguments[2]), seconds = atof(arguments[3]);
    for (int a = 0; a < 4; a++)
        for (int b = 0; b < a; b++) link_up(a, b);
    pid_t members[3];
    for (int i = 0; i < 3; i++) {
        int file = open(arguments[1], O_TMPFILE | O_RDWR | O_DIRECT, 0600);
        for (off_t offset = 0; offset < LOG_BYTES; offset += LONGEST)
            if (file < 0 || pwrite(file, sectors, LONGEST, offset) < 0) err(1, "%s", arguments[1]);
        fsync(file);
        if ((members[i] = fork()) < 0) err(1, "fork");
        if (members[i] == 0) prctl(PR_SET_PDEATHSIG, SIGKILL), serve(i, file);
    }
    double before = processor_seconds(members), start = seconds_of(CLOCK_MONOTONIC);
    for (double due = 0; due < seconds;) {
        due = rate > 0 ? fmin(seconds, due - log(1 - drand48()) / (2 * rate)) : seconds;
        usleep(fmax(0, start + due - seconds_of(CLOCK_MONOTONIC)) * 1e6);
        int size = drand48() < 0.7 ? 500 : 1024 * pow(20, drand48()), is_put = drand48() < 0.5;
        post(CLIENT, lrand48() % 3, is_put ? PUT : READ, is_put ? size : 0, 0);
        for (int i = 0; i < 3; i++)
            while (recv(sockets[CLIENT][i], sectors, LONGEST, MSG_DONTWAIT) > 0) {}
    }
    printf("%.1f ms a second of processor\n", (processor_seconds(members) - before) * 1000 / seconds);
}
