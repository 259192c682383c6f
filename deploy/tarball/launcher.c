/* launcher.c - bin/kvnode and bin/kvctl of the tarball: starts lib/PROGRAM with the bundled loader and libraries.
 *
 * An ELF file names its loader by an absolute path, so a relocatable program cannot be executed directly. The launcher
 * is static, and needs nothing from the host. It passes all settings as arguments of the loader, because child
 * processes would inherit environment variables. */
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

/* This is a link to the loader. The kernel names the process after it. */
#define LOADER "/lib/loader/" PROGRAM
#define EXIT_CANNOT_START 127

static int fail(const char *what, const char *path)
{
    (void)fprintf(stderr,
                  PROGRAM ": cannot %s %s: %s. Keep the unpacked archive together, and link to "
                          "bin/" PROGRAM " instead of copying it\n",
                  what, path, strerror(errno));
    return EXIT_CANNOT_START;
}

int main(int argc, char **argv)
{
    /* The path that was given to execve() also works without /proc, whatever argv[0] is. */
    const char *executed = (const char *)getauxval(AT_EXECFN);
    char self[PATH_MAX];
    if (realpath("/proc/self/exe", self) == NULL && realpath(executed, self) == NULL) {
        return fail("resolve", executed);
    }
    const char *top = dirname(dirname(self));
    char loader[PATH_MAX + sizeof LOADER];
    char program[sizeof loader];
    (void)snprintf(loader, sizeof loader, "%s" LOADER, top);
    (void)snprintf(program, sizeof program, "%s/lib/" PROGRAM, top);

    /* The loader would split a literal path at colons or spaces. The library path overrides LD_LIBRARY_PATH. */
    char *name = argc > 0 ? argv[0] : PROGRAM;
    char *first[] = {name, "--library-path", "$ORIGIN", "--preload", "libportable.so", "--argv0",
                     name, program};
    size_t count = sizeof first / sizeof first[0];
    char **arguments = (char **)calloc(count + (size_t)argc + 1, sizeof *arguments);
    if (arguments == NULL) return fail("start", program);
    memcpy((void *)arguments, (const void *)first, sizeof first);
    for (int i = 1; i < argc; i++) arguments[count++] = argv[i];

    (void)execv(loader, arguments); /* It returns only if it fails. */
    const int status = fail("start", loader);
    free((void *)arguments);
    return status;
}
