#include "node/server/host/host_seccomp.h"

#include <errno.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

bool host_seccomp_survives(void (*trial)(void))
{
    if (prctl(PR_GET_SECCOMP) <= 0) return true;
    const pid_t child = fork();
    if (child < 0) return false;
    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0); /* being killed is an expected result: no core dump */
        (void)signal(SIGSYS, SIG_DFL);   /* and no crash report */
        trial();
        _exit(0);
    }
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        if (errno != EINTR) return false;
    }
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}
