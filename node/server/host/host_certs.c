#include "node/server/host/host_certs.h"

#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

#include "node/server/host/host_log.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DAY_S 86400u
/* Rejected files may become valid or readable without changing, so they are retried. */
#define RETRY_POLLS 10u

static bool is_on(const struct host_certs_side *side)
{
    return side->files.paths[HOST_TRUST_CERT][0] != 0;
}

/* ---- on the polling thread ------------------------------------------------------------------------------ */

static uint64_t stamp_of(const struct host_trust_files *files)
{
    uint64_t stamp = 0;
    for (uint32_t i = 0; i < HOST_TRUST_PARTS; i++) {
        struct stat file;
        if (files->paths[i][0] == 0 || stat(files->paths[i], &file) != 0) continue;
        const int64_t fields[] = {(int64_t)file.st_ino, file.st_size,        file.st_mtim.tv_sec,
                                  file.st_mtim.tv_nsec, file.st_ctim.tv_sec, file.st_ctim.tv_nsec};
        stamp = hash64_seeded(fields, sizeof fields, stamp);
    }
    return stamp;
}

static void reload_side(struct host_certs_side *side)
{
    struct host_trust *fresh = &side->fresh;
    side->load_error[0] = 0;
    if (host_trust_open(fresh, &side->files, side->load_error) != OK) return;
    if (!fresh->is_not_yet_valid && !fresh->is_expired) return;
    /* If this certificate is already in use, new CAs and CRLs are still adopted. */
    const X509 *own = SSL_CTX_get0_certificate(side->trust.context);
    if (X509_cmp(own, SSL_CTX_get0_certificate(fresh->context)) == 0) return;
    (void)snprintf(side->load_error, sizeof side->load_error, "%s %.200s: it %s",
                   side->files.options[HOST_TRUST_CERT], side->files.paths[HOST_TRUST_CERT],
                   fresh->is_expired ? "has expired" : "is not valid yet");
    host_trust_close(fresh);
}

static void on_poll(void *context)
{
    struct host_certs *certs = context;
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        struct host_certs_side *side = &certs->sides[i];
        if (!is_on(side)) continue;
        const uint64_t stamp = stamp_of(&side->files);
        const bool is_retry = side->load_error[0] != 0 && certs->poll_count % RETRY_POLLS == 0;
        const bool is_due = stamp == side->seen && (stamp != side->tried || is_retry);
        side->seen = stamp;
        if (!is_due && !certs->is_forced) continue;
        side->tried = stamp;
        reload_side(side);
    }
}

/* ---- on the main thread --------------------------------------------------------------------------------- */

/* Logs each new @text once. */
static void set_warning(char *warning, const char *text)
{
    if (text[0] != 0 && strcmp(warning, text) != 0) host_log_line(2, "certificate_warning", text);
    memcpy(warning, text, strlen(text) + 1);
}

/* Appends a warning to @text if @end_s is near. It counts days, so that it is logged once a day. */
static void describe_expiry(const struct host_certs_side *side, enum host_trust_part part,
                            uint64_t end_s, const char *advice, char *text)
{
    const uint64_t now_s = (uint64_t)time(NULL);
    const time_t end = (time_t)end_s;
    const size_t size = strlen(text);
    struct tm parts;
    char date[32] = "";
    char when[48] = "has expired";
    if (end_s > now_s + (uint64_t)HOST_CERTS_WARN_DAYS * DAY_S) return;
    if (gmtime_r(&end, &parts) != NULL) (void)strftime(date, sizeof date, "%F %R UTC", &parts);
    if (end_s > now_s) {
        const unsigned days = (unsigned)((end_s - now_s + DAY_S - 1) / DAY_S);
        (void)snprintf(when, sizeof when, "expires within %u day%s", days, days > 1 ? "s" : "");
    }
    (void)snprintf(text + size, ERR_MESSAGE_SIZE - size,
                   "%s%s %.200s: a certificate in it %s (%s): %s", size > 0 ? "; " : "",
                   side->files.options[part], side->files.paths[part], when, date, advice);
}

/* Returns the first expiry that locks anyone out. Names both files, so that neither hides the other. */
static uint64_t describe_expiries(const struct host_certs_side *side, char *text)
{
    const uint64_t own_s = side->trust.end_s;
    const struct host_issuers_expiries ends = host_issuers_expiries(&side->trust.issuers,
                                                                    (uint64_t)time(NULL));
    if (ends.needed_s < own_s)
        describe_expiry(side, HOST_TRUST_CA, ends.needed_s, "renew it", text);
    describe_expiry(side, HOST_TRUST_CERT, own_s, "renew it", text);
    if (ends.needed_s > own_s)
        describe_expiry(side, HOST_TRUST_CA, ends.needed_s, "renew it", text);
    if (text[0] == 0) {
        describe_expiry(side, HOST_TRUST_CA, ends.other_s,
                        "renew it, or remove it if nobody uses that CA", text);
    }
    return ends.needed_s < own_s ? ends.needed_s : own_s;
}

static void publish_status(const struct host_certs *certs, uint32_t at)
{
    const struct host_certs_side *side = &certs->sides[at];
    char ending[ERR_MESSAGE_SIZE] = "";
    char stale[ERR_MESSAGE_SIZE] = "";
    if (!is_on(side)) return;
    const uint64_t end_s = describe_expiries(side, ending);
    if (side->load_error[0] != 0) {
        (void)snprintf(stale, sizeof stale, "%.460s; the previously loaded files stay in use",
                       side->load_error);
    }
    /* A forced reload always logs its result. */
    if (certs->is_forced) certs->stats->sides[at].stale[0] = 0;
    certs->stats->sides[at].end_s = end_s;
    set_warning(certs->stats->sides[at].ending, ending);
    set_warning(certs->stats->sides[at].stale, stale);
}

static void on_timer(uv_timer_t *timer);

static void poll_done(void *context)
{
    struct host_certs *certs = context;
    if (certs->stats == NULL) return;
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        struct host_certs_side *side = &certs->sides[i];
        if (side->fresh.context != NULL) {
            host_trust_close(&side->trust);
            side->trust = side->fresh;
            side->fresh = (struct host_trust){.context = NULL};
            certs->taken_count++;
            certs->stats->reloads_total++;
            host_log_printf(1, "certificates_read", "certificates for %s read again",
                            i == CORE_SIDE_PEERS ? "nodes" : "clients");
        }
        publish_status(certs, i);
    }
    (void)uv_timer_start(&certs->timer, on_timer,
                         certs->is_reload_requested ? 0 : HOST_CERTS_POLL_MS, 0);
}

static void on_timer(uv_timer_t *timer)
{
    struct host_certs *certs = timer->data;
    if (!is_on(&certs->sides[CORE_SIDE_CLIENTS]) && !is_on(&certs->sides[CORE_SIDE_PEERS])) return;
    certs->is_forced = certs->is_reload_requested;
    certs->is_reload_requested = false;
    certs->poll_count++;
    if (host_work_start(&certs->poll, timer->loop)) return;
    certs->is_reload_requested = certs->is_forced;
    (void)uv_timer_start(timer, on_timer, HOST_CERTS_POLL_MS, 0);
}

enum err host_certs_open(struct host_certs *certs, const struct config *config, char *message)
{
    *certs = (struct host_certs){.stats = NULL};
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        struct host_certs_side *side = &certs->sides[i];
        side->files = host_trust_files(config, i == CORE_SIDE_PEERS);
        if (!is_on(side)) continue;
        side->seen = side->tried = stamp_of(&side->files);
        if (host_trust_open(&side->trust, &side->files, message) != OK) {
            host_certs_close(certs);
            return ERR_INVALID;
        }
        if (!side->trust.is_not_yet_valid) continue;
        host_log_printf(2, "certificate_warning",
                        "%s %s: it is not valid yet: check this machine's clock",
                        side->files.options[HOST_TRUST_CERT], side->files.paths[HOST_TRUST_CERT]);
    }
    return OK;
}

void host_certs_start(struct host_certs *certs, uv_loop_t *loop, struct core_tls *stats)
{
    certs->stats = stats;
    CHECK(uv_timer_init(loop, &certs->timer) == 0);
    certs->timer.data = certs;
    certs->poll = (struct host_work){
        .name = "certificates", .run = on_poll, .done = poll_done, .context = certs};
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) publish_status(certs, i);
    on_timer(&certs->timer);
}

struct host_trust *host_certs_share(const struct host_certs *certs)
{
    const struct host_trust copy = host_trust_copy(&certs->sides[CORE_SIDE_PEERS].trust);
    return mem_copy(&copy, sizeof copy);
}

void host_certs_adopt(struct host_certs *certs, struct host_trust *trust)
{
    host_trust_close(&certs->sides[CORE_SIDE_PEERS].trust);
    certs->sides[CORE_SIDE_PEERS].trust = *trust;
    certs->taken_count++;
    mem_free(trust);
}

void host_certs_reload(struct host_certs *certs)
{
    certs->is_reload_requested = true;
    if (!certs->poll.is_pending) (void)uv_timer_start(&certs->timer, on_timer, 0, 0);
}

void host_certs_stop(struct host_certs *certs)
{
    certs->stats = NULL;
    uv_close((uv_handle_t *)&certs->timer, NULL);
}

void host_certs_close(struct host_certs *certs)
{
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        host_trust_close(&certs->sides[i].trust);
        host_trust_close(&certs->sides[i].fresh);
    }
}
