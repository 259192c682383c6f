#include "node/host/host_signal.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "node/host/host_log.h"

static struct {
    sigset_t blocked;
    int signals; /* readable on SIGTERM and SIGINT */
    int over;    /* readable when startup is complete */
    pthread_t thread;
    bool is_watched;
} starting = {.signals = -1, .over = -1};

static void *watch(void *unused)
{
    struct pollfd files[] = {{.fd = starting.over, .events = POLLIN},
                             {.fd = starting.signals, .events = POLLIN}};
    (void)unused;
    for (;;) {
        if (poll(files, 2, -1) < 0) continue;
        /* A signal that arrived at the last moment stays pending for the event loop. */
        if (files[0].revents != 0) return NULL;
        if (files[1].revents == 0) continue;
        host_log_line(1, "stopped", "stopped by a signal during startup");
        _exit(0);
    }
}

void host_signal_begin(void)
{
    sigset_t ending;
    (void)sigemptyset(&ending);
    (void)sigaddset(&ending, SIGTERM);
    (void)sigaddset(&ending, SIGINT);
    starting.blocked = ending;
    (void)sigaddset(&starting.blocked, SIGHUP);
    (void)pthread_sigmask(SIG_BLOCK, &starting.blocked, NULL);
    starting.signals = signalfd(-1, &ending, SFD_CLOEXEC);
    starting.over = eventfd(0, EFD_CLOEXEC);
    /* Without the thread signals wait until the loop takes over. */
    starting.is_watched = starting.signals >= 0 && starting.over >= 0 &&
                          pthread_create(&starting.thread, NULL, watch, NULL) == 0;
}

void host_signal_end(void)
{
    if (starting.is_watched && eventfd_write(starting.over, 1) == 0) {
        (void)pthread_join(starting.thread, NULL);
        starting.is_watched = false;
    }
    if (starting.signals >= 0) (void)close(starting.signals);
    if (starting.over >= 0) (void)close(starting.over);
    starting.signals = starting.over = -1;
    (void)pthread_sigmask(SIG_UNBLOCK, &starting.blocked, NULL);
}
