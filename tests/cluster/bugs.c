/* bugs.c - preloaded into kvnode, this stands for any bug that a request can reach. A regular expression of a JSON
 * path, a word of a search, or the user of KV.ONCE names the bug. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void compute(long ms)
{
    struct timespec begin, now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &begin);
    do {
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    } while ((now.tv_sec - begin.tv_sec) * 1000 + (now.tv_nsec - begin.tv_nsec) / 1000000 < ms);
}

static void trigger(const char *text, size_t size)
{
#define IS(name) (size == strlen(name) && memcmp(text, name, size) == 0)
    if (IS("segfault")) *(volatile int *)8 = 0;
    if (IS("assertion")) {
        void (*fail)(const char *, int, const char *, const char *) = dlsym(RTLD_DEFAULT,
                                                                            "check_failed");
        fail("file.c", 1, "function", "false");
    }
    if (IS("endless")) compute(300000);
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    for (int i = 0; IS("deadlock") && i < 2; i++) pthread_mutex_lock(&mutex);
    if (IS("sluggish") || IS("greedy")) compute(500);
    if (IS("greedy") || IS("sudden")) raise(SIGKILL); /* As the OOM killer does. */
    /* An innocent request, during which a node is killed once. */
    if (IS("unlucky") && unlink(getenv("BUGS_UNLUCKY")) == 0) {
        compute(500);
        raise(SIGKILL);
    }
    for (int i = 0; IS("overflow") && i < 1 << 20; i++)
        *(volatile char *)__builtin_alloca(1024) = 0;
    if (IS("heap")) {
        /* glibc notices this while it holds the lock of the arena. */
        char *volatile block = malloc(5000);
        memset(block, 0, 5016);
        free(block);
    }
}

/* The parser of regular expressions passes the rest of the pattern. */
ssize_t utf8proc_iterate(const char *text, ssize_t size, int32_t *character)
{
    __typeof__(&utf8proc_iterate) next = dlsym(RTLD_NEXT, "utf8proc_iterate");
    trigger(text, (size_t)size);
    return next(text, size, character);
}

/* libstemmer is linked statically, but it copies each word with this function. */
void *memmove(void *to, const void *from, size_t size)
{
    static __typeof__(&memmove) next;
    if (next == NULL) next = dlsym(RTLD_NEXT, "memmove");
    trigger(from, size);
    return next(to, from, size);
}

int crypto_hash_sha256(unsigned char *hash, const char *text, unsigned long long size)
{
    __typeof__(&crypto_hash_sha256) next = dlsym(RTLD_NEXT, "crypto_hash_sha256");
    trigger(text, size);
    return next(hash, text, size);
}

/* A file is slow to open while it has a sibling whose name ends in ".hangs". */
int open(const char *path, int flags, int mode)
{
    char marker[4200];
    snprintf(marker, sizeof marker, "%s.hangs", path);
    const int file = (int)syscall(SYS_openat, -100 /* AT_FDCWD */, path, flags, mode);
    for (int i = 0; file >= 0 && i < 3000 && access(marker, F_OK) == 0; i++) usleep(100000);
    return file;
}

int open64(const char *path, int flags, int mode)
{
    return open(path, flags, mode);
}
