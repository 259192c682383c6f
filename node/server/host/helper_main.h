/* helper_main.h - the program that kvnode is as its own helper process (host_helper.h). It is an application of kvctl's
 * code, client/helper/helper_main.c, which is linked into kvnode. Its command lines:
 *
 *     sync FORM                writes an RDB file to standard output, and records a backup
 *     functions FORM           the same with only the function libraries, which is no backup
 *     save FILE FORMAT         writes and fsyncs FILE; FORMAT is as for kvctl export
 *     load FILE                imports an RDB file
 *     replay DIRECTORY FILE [COMMAND NAME]...
 *                              imports Redis' append-only file FILE, whose parts may be in DIRECTORY unless that is
 *                              empty. It may call each COMMAND by another NAME (rename-command)
 *
 * FORM is `unsized`, or `sized` to put "$SIZE\r\n" in front. It exits with 0 only if it has copied everything.
 * The node starts it with SIGTERM, SIGINT and SIGHUP blocked, and cancels it with SIGUSR1. */
#ifndef KV_SERVER_HOST_HELPER_MAIN_H
#define KV_SERVER_HOST_HELPER_MAIN_H

#define HELPER_NAME "kvnode-helper" /* Its argv[0]. */
#define HELPER_BROKER_FILE 3        /* The socket that takes its connections. */
/* While it runs, the node's value cache leaves at least so much memory free. */
#define HELPER_HEADROOM_SIZE (64u << 20)
/* Begins a line on standard error with the number of keys that an export has written. */
#define HELPER_PROGRESS "keys: "

int helper_main(int argc, char **argv);

#endif
