/* sandbox_match.h - the patterns of Lua 5.1, matched in counted steps and without recursion.
 *
 * Results and errors are those of Lua's own matcher: a pattern ends at its first zero byte, and a fault in it is an
 * error only when matching gets there. */
#ifndef KV_LUA_SANDBOX_MATCH_H
#define KV_LUA_SANDBOX_MATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <lua.h>

/* A repetition that could have taken more or less: where matching goes on if what follows it fails. */
struct sandbox_choice {
    const char *item, *suffix; /* in the pattern; the suffix is one of ? * + - */
    const char *least,
        *at; /* in the subject: the earliest end of the repetition, and the one being tried */
    uint32_t capture_count, open_bits;
};

struct sandbox_match {
    struct sandbox *sandbox;
    lua_State *lua;
    const char *begin, *end; /* of the subject, which is a string of Lua: a zero byte follows */
    struct {
        const char *begin, *end;
        bool is_position;
    } captures[LUA_MAXCAPTURES];
    uint32_t capture_count;
    uint32_t open_bits; /* captures whose end has not come yet */
    int slot;           /* of the stack: holds the choices once they outgrow @first */
    struct sandbox_choice *choices;
    size_t choice_count, choice_capacity;
    struct sandbox_choice first[12];
};

/* Pushes its slot. Subject and pattern have to stay where the collector finds them. */
void sandbox_match_init(struct sandbox_match *match, lua_State *lua, const char *subject,
                        size_t size);
/* The end of the match that begins at @at, or NULL. A ^ is the caller's to handle. */
const char *sandbox_match_at(struct sandbox_match *match, const char *at, const char *pattern);
/* Pushes a capture, counted from 0. Without captures the first is the whole match, from @begin to @end. */
void sandbox_match_push(struct sandbox_match *match, uint32_t number, const char *begin,
                        const char *end);

#endif
