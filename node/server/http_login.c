#include "node/server/http_login.h"

#include <stdio.h>

#include "node/acl/audit_log.h"
#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/monitoring/page.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define METHOD "http"

struct http_login {
    struct core *core;
    struct session *session;
    struct buf name, plain;
    struct http_login_credentials *tolerated; /* NULL: a wrong password is a failure. */
    struct http_login_credentials given;
    bool is_rejected, is_accepted; /* The response waits for the audit record. */
};

static struct slice or_default(struct slice name)
{
    return name.size > 0 ? name : slice_text(USER_DEFAULT);
}

bool http_login_is_possible(const struct core *core)
{
    const struct user *user = users_next(core->users, "");
    while (user != NULL && user->password_count == 0) user = users_next(core->users, user->name);
    return user != NULL || users_are_unknown(core->users);
}

struct http_login *http_login_create(struct core *core, const char *address, struct slice name,
                                     struct slice plain)
{
    struct http_login *login = mem_zero(sizeof *login);
    struct session *session = session_create(SESSION_CLIENT, 0, NULL, core->now_ms);
    (void)snprintf(session->address, sizeof session->address, "%s", address);
    session->last_command = METHOD; /* For ACL LOG. */
    login_init(core, session);

    login->core = core;
    login->session = session;
    name = or_default(name);
    buf_append(&login->name, name.data, name.size);
    buf_append(&login->plain, plain.data, plain.size);
    return login;
}

/* Changes with everything that could make a wrong password valid. Never 0. */
static uint64_t hash_user(const struct user *user, uint64_t seed)
{
    uint64_t hash = seed + user->is_on;
    for (uint32_t i = 0; i < user->password_count; i++)
        hash = hash64_seeded(user->passwords[i].hash, sizeof user->passwords[i].hash, hash);
    return hash | 1;
}

/* Finds or adds the entry of @given. Returns NULL if there is no room for it. */
static struct http_login_credentials *tolerate(struct http_login_tolerated *tolerated,
                                               struct http_login_credentials given, uint64_t now_ms)
{
    struct http_login_credentials *unused = NULL;
    uint32_t count = 0;
    for (uint32_t i = 0; i < HTTP_LOGIN_TOLERATED_MAX; i++) {
        struct http_login_credentials *entry = &tolerated->list[i];
        if (entry->until_ms <= now_ms) {
            unused = entry;
        } else if (entry->name_hash == given.name_hash) {
            if (entry->password_hash == given.password_hash) return entry;
            count++;
        }
    }
    if (unused == NULL || count >= HTTP_LOGIN_TOLERATED_PER_USER) return NULL;
    *unused = given;
    return unused;
}

bool http_login_make_optional(struct http_login *login, struct http_login_tolerated *tolerated,
                              uint64_t seed)
{
    const struct user *user = users_find(login->core->users, buf_slice(&login->name));
    if (user == NULL || user->password_count == 0) return false;
    login->given = (struct http_login_credentials){
        .name_hash = hash64_seeded(login->name.data, login->name.size, seed),
        .password_hash = hash64_seeded(login->plain.data, login->plain.size, seed),
        .until_ms = login->core->now_ms + HTTP_LOGIN_TOLERATED_MS};
    login->tolerated = tolerate(tolerated, login->given, login->core->now_ms);
    if (login->tolerated == NULL) return true;

    /* No throttle limits these requests, so a repetition must not cost another hash. */
    login->given.user_hash = hash_user(user, seed);
    login->tolerated->until_ms = login->given.until_ms;
    return login->tolerated->user_hash != login->given.user_hash;
}

/* A concurrent request with the same valid password may have released the entry. */
static void settle_tolerated(const struct http_login *login, enum authenticate_result result)
{
    struct http_login_credentials *entry = login->tolerated;
    if (entry == NULL || entry->name_hash != login->given.name_hash ||
        entry->password_hash != login->given.password_hash)
        return;
    if (result == AUTHENTICATE_WRONG) *entry = login->given;
    if (result == AUTHENTICATE_OK) *entry = (struct http_login_credentials){0};
}

void http_login_destroy(struct http_login *login)
{
    if (login == NULL) return;
    login_close(login->core, login->session);
    session_free(login->session);
    password_wipe(buf_slice(&login->plain));
    buf_close(&login->plain);
    buf_close(&login->name);
    mem_free(login);
}

static void audit(const struct http_login *login, struct http_login_audited *audited)
{
    const struct slice name = buf_slice(&login->name);
    const uint64_t hash = hash64_seeded(name.data, name.size, login->session->login->host);
    const uint64_t now_ms = login->core->now_ms;
    struct http_login_line *oldest = &audited->lines[0];
    for (uint32_t i = 0; i < HTTP_LOGIN_AUDITED_MAX; i++) {
        struct http_login_line *line = &audited->lines[i];
        if (line->hash == hash && now_ms < line->until_ms) return;
        if (line->until_ms < oldest->until_ms) oldest = line;
    }

    *oldest = (struct http_login_line){.hash = hash, .until_ms = now_ms + HTTP_LOGIN_AUDIT_MS};
    audit_log_login(login->core, login->session, name, METHOD, "ok");
}

static enum authenticate_result check_password(struct http_login *login,
                                               struct http_login_audited *audited,
                                               const struct user **user)
{
    struct core *core = login->core;
    struct session *session = login->session;
    const bool was_asking = session->head.access.is_asking;
    const enum authenticate_result result = authenticate_password(
        core, session, buf_slice(&login->name), buf_slice(&login->plain),
        login->tolerated != NULL ? NULL : METHOD, user);
    settle_tolerated(login, result);
    /* The next iteration requests the read index. */
    if (session->head.access.is_asking && !was_asking) core->more = true;
    if (result != AUTHENTICATE_OK) return result;

    login_set(core, session, *user, LOGIN_AUTHENTICATED);
    CHECK(session->user == *user);
    if (!login->is_accepted) audit(login, audited);
    login->is_accepted = true;
    session->head.access.paid = 0; /* The rate limiters have been refunded. */
    return AUTHENTICATE_OK;
}

enum authenticate_result http_login_run(struct http_login *login,
                                        struct http_login_audited *audited,
                                        const struct user **user)
{
    if (login->session->audit_number != 0) return AUTHENTICATE_LATER;
    /* A success is checked again after its record, because the user may have changed meanwhile. */
    if (login->is_rejected) return AUTHENTICATE_WRONG;
    const enum authenticate_result result = check_password(login, audited, user);
    login->is_rejected = result == AUTHENTICATE_WRONG;
    return login->session->audit_number != 0 ? AUTHENTICATE_LATER : result;
}

bool http_login_permits(struct http_login *login, const char *path, struct buf *why)
{
    char text[ACCESS_TEXT_SIZE];
    CHECK(login->session->user != NULL);
    /* The files hold no data. A browser repeats accepted credentials, so their user needs the login form in them. */
    if (page_find(path) != NULL) return true;

    const char *command = strcmp(path, "/metrics") == 0 ? "info" : "kv.overview";
    const struct slice args[] = {slice_text(command)};
    if (access_check_part(login->core, login->session, 0, args, 1, "toplevel", NULL, text) == NULL)
        return true;
    buf_printf(why, "user %s lacks the permission +%s: grant it, or use another user",
               login_name(login->session), command);
    return false;
}
