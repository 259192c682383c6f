/* lock_scripts.h - Lua substitutes for the scripts of lock libraries, for an EVALSHA whose text is not stored.
 *
 * Releases before 0.5 recognized these scripts by their SHA-1, and never stored their texts. An application that has
 * loaded one must not get NOSCRIPT after an upgrade. A stored text always takes precedence. */
#ifndef KV_COMMANDS_SCRIPT_CACHE_LOCK_SCRIPTS_H
#define KV_COMMANDS_SCRIPT_CACHE_LOCK_SCRIPTS_H

/* Such a script uses only its declared keys. */
struct lock_script {
    /* As in those releases, a user who may run GET and this command on all its keys may run the script, even if it
     * also calls PTTL or EXISTS. With PEXPIRE, it runs on a full disk too. NULL: it only reads. */
    const char *write;
    const char *text; /* It has the same effects and reply as the original. */
};

/* @sha is in lowercase. Returns NULL for any other script. */
const struct lock_script *lock_scripts_find(const char *sha);

#endif
