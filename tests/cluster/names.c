/* names.c - host names as a test wants them, for a program that is started with this library in LD_PRELOAD.
 *
 * $NAMES_HOSTS is a file with lines "NAME ADDRESS...", read at every look-up. A name without an address is one that no
 * name server answers for; a name that is not in the file is looked up as usual. While the address is "hangs", a
 * look-up says so on standard error and does not return, for ten minutes at most. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HANG_STEP_US 50000
#define HANG_STEPS_MAX 12000

typedef int look_up(const char *, const char *, const struct addrinfo *, struct addrinfo **);

/* The line of @name, without it, in @text. */
static int find_line(const char *name, char *text, int size)
{
    int found = 0;
    const size_t name_size = strlen(name);
    FILE *file = fopen(getenv("NAMES_HOSTS"), "r");
    if (file == NULL) return 0;
    while (!found && fgets(text, size, file) != NULL) {
        found = strncmp(text, name, name_size) == 0 && strchr(" \n", text[name_size]) != NULL;
    }
    (void)fclose(file);
    if (found) memmove(text, text + name_size, strlen(text + name_size) + 1);
    return found;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **all)
{
    static look_up *next;
    char line[1024];
    char *rest = NULL;
    struct addrinfo **end = all;
    if (next == NULL) next = (look_up *)dlsym(RTLD_NEXT, "getaddrinfo");
    if (name == NULL || !find_line(name, line, sizeof line)) return next(name, service, hints, all);
    *all = NULL;
    for (int step = 0; strcmp(line, " hangs\n") == 0; step++) {
        if (step == 0) (void)fprintf(stderr, "names: the look-up of %s hangs\n", name);
        (void)usleep(HANG_STEP_US);
        if (step == HANG_STEPS_MAX || !find_line(name, line, sizeof line)) return EAI_AGAIN;
    }
    for (char *address = strtok_r(line, " \n", &rest); address != NULL;
         address = strtok_r(NULL, " \n", &rest)) {
        const int code = next(address, service, hints, end);
        if (code != 0) return code;
        while (*end != NULL) end = &(*end)->ai_next;
    }
    return *all != NULL ? 0 : EAI_AGAIN;
}
