/* lock_scripts.h - Lua substitutes for the scripts of lock libraries, for an EVALSHA whose text is not stored.
 *
 * Releases before 0.5 recognized these scripts by their SHA-1, and never stored their texts. An application that has
 * loaded one must not get NOSCRIPT after an upgrade. A stored text always takes precedence. */
#ifndef KV_SCRIPTING_LOCK_SCRIPTS_H
#define KV_SCRIPTING_LOCK_SCRIPTS_H

/* Returns a script with the same effects and reply as the one with the lowercase @sha, or NULL. */
const char *lock_scripts_find(const char *sha);

#endif
