/* Forwards TCP connections on loopback, and delays the bytes of both directions. Many kernels of virtual machines have no netem.
 *
 *     delay_proxy ONE_WAY_MICROSECONDS LISTEN_PORT TARGET_PORT
 *
 * It prints a line when it listens. TCP itself sees no delay, so its windows do not limit the rate, as they might on a real link.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { CHUNK_BYTES_MAX = 256 << 10, QUEUED_BYTES_MAX = 64 << 20, NS_PER_S = 1000000000 };

struct chunk {
    struct chunk *next;
    int64_t due_ns;
    size_t length;
    char bytes[];
};

struct link {
    int sockets[2];
    atomic_int started_directions, ended_directions;
};

static int64_t delay_ns;

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * NS_PER_S + now.tv_nsec;
}

/* Returns NULL when the sender has closed the connection. */
static struct chunk *receive(int from) {
    char bytes[CHUNK_BYTES_MAX];
    ssize_t length = read(from, bytes, sizeof bytes);
    struct chunk *chunk = length > 0 ? malloc(sizeof *chunk + length) : NULL;
    if (chunk) {
        *chunk = (struct chunk){.due_ns = now_ns() + delay_ns, .length = length};
        memcpy(chunk->bytes, bytes, length);
    }
    return chunk;
}

static void *forward(void *argument) {
    struct link *link = argument;
    int direction = link->started_directions++, from = link->sockets[direction], to = link->sockets[!direction];
    struct chunk *first = NULL, **end = &first;
    size_t queued_bytes = 0;
    for (int is_open = 1; is_open || first;) {
        int64_t wait_ns = first ? first->due_ns - now_ns() : NS_PER_S;
        if (wait_ns <= 0) {
            struct chunk *due = first;
            if (send(to, due->bytes, due->length, MSG_NOSIGNAL) != (ssize_t)due->length)
                is_open = 0;
            queued_bytes -= due->length;
            if (!(first = due->next))
                end = &first;
            free(due);
            continue;
        }
        struct pollfd input = {.fd = is_open && queued_bytes < QUEUED_BYTES_MAX ? from : -1, .events = POLLIN};
        if (ppoll(&input, 1, &(struct timespec){wait_ns / NS_PER_S, wait_ns % NS_PER_S}, NULL) <= 0)
            continue;
        if ((is_open = (*end = receive(from)) != NULL)) {
            queued_bytes += (*end)->length;
            end = &(*end)->next;
        }
    }
    shutdown(to, SHUT_RDWR);
    if (link->ended_directions++) {
        close(from);
        close(to);
        free(link);
    }
    return NULL;
}

static struct sockaddr_in loopback(const char *port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(atoi(port)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static void require(int holds, const char *what) {
    if (!holds) {
        perror(what);
        exit(1);
    }
}

int main(int count, char **arguments) {
    if (count != 4) {
        fputs("usage: delay_proxy ONE_WAY_MICROSECONDS LISTEN_PORT TARGET_PORT\n", stderr);
        return 2;
    }
    delay_ns = 1000 * atoll(arguments[1]);
    /* The default slack would add 50 microseconds to each delay. */
    prctl(PR_SET_TIMERSLACK, 1);
    struct sockaddr_in own = loopback(arguments[2]), target = loopback(arguments[3]);
    int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    require(bind(listener, (struct sockaddr *)&own, sizeof own) == 0 && listen(listener, SOMAXCONN) == 0, "listen");
    puts("listening");
    fflush(stdout);
    for (;;) {
        struct link *link = calloc(1, sizeof *link);
        require(link != NULL, "calloc");
        require((link->sockets[0] = accept(listener, NULL, NULL)) >= 0, "accept");
        require((link->sockets[1] = socket(AF_INET, SOCK_STREAM, 0)) >= 0, "socket");
        if (connect(link->sockets[1], (struct sockaddr *)&target, sizeof target) != 0) {
            close(link->sockets[0]);
            close(link->sockets[1]);
            free(link);
            continue;
        }
        for (int side = 0; side < 2; side++)
            setsockopt(link->sockets[side], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
        for (int direction = 0; direction < 2; direction++) {
            pthread_t thread;
            require(pthread_create(&thread, NULL, forward, link) == 0, "pthread_create");
            pthread_detach(thread);
        }
    }
}
