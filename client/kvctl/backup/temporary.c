#include "client/kvctl/backup/temporary.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/bootstrap/restore.h"
#include "storage/base/check.h"

#define STORE_PREFIX "kvctl-replay-"
#define STORE_TEMPLATE STORE_PREFIX "XXXXXX"
#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define CREATE_ATTEMPTS 8

static struct temporary_store *volatile stores;

const char *temporary_root(void)
{
    const char *root = getenv("TMPDIR");
    return root != NULL && root[0] != 0 ? root : "/tmp";
}

/* Removes the directory @name and its files. Async-signal-safe, unlike readdir(). */
static void remove_directory(int parent, const char *name)
{
    alignas(struct dirent64) char entries[4096];
    const int directory = openat(parent, name, DIRECTORY_FLAGS);
    if (directory < 0) return;
    for (ssize_t size; (size = getdents64(directory, entries, sizeof entries)) > 0;) {
        for (ssize_t at = 0; at < size;) {
            const struct dirent64 *entry = (const void *)(entries + at);
            (void)unlinkat(directory, entry->d_name, 0);
            at += entry->d_reclen;
        }
    }
    (void)close(directory);
    (void)unlinkat(parent, name, AT_REMOVEDIR);
}

static void remove_store(int parent, const char *name, int directory)
{
    remove_directory(directory, RESTORE_FOLDER "/incoming");
    remove_directory(directory, RESTORE_FOLDER);
    remove_directory(parent, name);
}

/* Returns the locked directory, or -1 if it is in use, gone, or not private to this user. */
static int lock_store(int parent, const char *name)
{
    struct stat status;
    const int directory = openat(parent, name, DIRECTORY_FLAGS);
    if (directory < 0) return -1;
    if (flock(directory, LOCK_EX | LOCK_NB) == 0 && fstat(directory, &status) == 0 &&
        status.st_uid == geteuid() && (status.st_mode & 077) == 0 && status.st_nlink > 0)
        return directory;
    (void)close(directory);
    return -1;
}

static void remove_stale_stores(void)
{
    DIR *root = opendir(temporary_root());
    if (root == NULL) return;
    const int parent = dirfd(root);
    CHECK(parent >= 0);
    for (const struct dirent *entry; (entry = readdir(root)) != NULL;) {
        if (strlen(entry->d_name) != strlen(STORE_TEMPLATE) ||
            strncmp(entry->d_name, STORE_PREFIX, strlen(STORE_PREFIX)) != 0)
            continue;
        const int directory = lock_store(parent, entry->d_name);
        if (directory < 0) continue;
        remove_store(parent, entry->d_name, directory);
        (void)close(directory);
    }
    (void)closedir(root);
}

void temporary_store_abandon_all(void)
{
    for (const struct temporary_store *store = stores; store != NULL; store = store->next)
        remove_store(AT_FDCWD, store->path, store->lock);
}

static void on_signal(int number)
{
    temporary_store_abandon_all();
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

/* The handler stays installed: without a store, it has the default effect. */
static void catch_signals(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGPIPE, SIGTERM, SIGUSR1};
    const struct sigaction action = {.sa_handler = on_signal};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        struct sigaction before;
        if (sigaction(numbers[i], NULL, &before) == 0 && before.sa_handler == SIG_DFL)
            (void)sigaction(numbers[i], &action, NULL);
    }
}

enum err temporary_store_create(struct temporary_store *store, char *message)
{
    remove_stale_stores();
    catch_signals();
    /* Until the directory is locked, another process may remove it as stale. */
    for (int i = 0; i < CREATE_ATTEMPTS; i++) {
        (void)snprintf(store->path, sizeof store->path, "%s/" STORE_TEMPLATE, temporary_root());
        if (mkdtemp(store->path) == NULL) break;
        store->lock = lock_store(AT_FDCWD, store->path);
        if (store->lock < 0) continue;
        store->next = stores;
        stores = store;
        return OK;
    }
    store->path[0] = 0;
    return err_say(ERR_IO, message,
                   "cannot create a temporary directory in %s: %s; set TMPDIR to another directory",
                   temporary_root(), strerror(errno));
}

void temporary_store_remove(struct temporary_store *store)
{
    if (store->path[0] == 0) return;
    remove_store(AT_FDCWD, store->path, store->lock);
    struct temporary_store *volatile *link = &stores;
    while (*link != store) link = &(*link)->next;
    *link = store->next;
    (void)close(store->lock);
    store->path[0] = 0;
}
