/* kvctl doctor's queries: first the given addresses, then the members that those nodes list. Each query has its own
 * thread, so that timeouts overlap. */
#include "client/kvctl/ctl_doctor.h"

#include <jansson.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"

#define TIMEOUT_MS 3000
#define PROBE_TIMEOUT_US 500000
#define CLOCK_SKEW_MS 2000

#define COPY(to, text) finding_copy(to, sizeof(to), slice_text(text))

/* ---- one address ----------------------------------------------------------------------------- */

/* The kernel accepts connections for a hung process, but a host that is down accepts none. */
static bool accepts_connections(const char *address)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    const struct timeval timeout = {.tv_usec = PROBE_TIMEOUT_US};
    const char *port = strrchr(address, ':');
    const int bracket = address[0] == '[';
    struct addrinfo *found = NULL;
    char host[CTL_DOCTOR_ADDRESS_SIZE];
    bool is_accepted = false;
    if (port == NULL) return false;
    (void)snprintf(host, sizeof host, "%.*s", (int)(port - address) - 2 * bracket,
                   address + bracket);
    if (getaddrinfo(host, port + 1, &hints, &found) != 0) return false;
    for (const struct addrinfo *at = found; at != NULL && !is_accepted; at = at->ai_next) {
        const int fd = socket(at->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (fd < 0) continue;
        is_accepted = setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) == 0 &&
                      connect(fd, at->ai_addr, at->ai_addrlen) == 0;
        (void)close(fd);
    }
    freeaddrinfo(found);
    return is_accepted;
}

static void classify_failure(struct ctl_doctor_probe *probe, enum kv_err err)
{
    static const char prefix[] = "no node can be reached; ";
    const char *why = probe->kv != NULL ? kv_message(probe->kv) : "no memory";
    char text[sizeof probe->why];
    if (strncmp(why, prefix, sizeof prefix - 1) == 0) why += sizeof prefix - 1;
    probe->outcome = CTL_DOCTOR_UNREACHABLE;
    if (err == KV_ERR_INVALID) {
        probe->outcome = CTL_DOCTOR_INVALID;
    } else if (strstr(why, "LOADING ") != NULL) {
        probe->outcome = CTL_DOCTOR_LOADING;
    } else if (strstr(why, "max number of clients") != NULL) {
        probe->outcome = CTL_DOCTOR_CLIENT_LIMIT;
    } else if (strstr(why, "ERR unknown command") != NULL) {
        (void)snprintf(text, sizeof text, "%s: the server is not a FlashKV node", probe->address);
        why = text;
    } else if (err == KV_ERR_FAILED || ctl_access_hint(why)[0] != 0) {
        probe->outcome = CTL_DOCTOR_DENIED;
    } else if (strstr(why, "no answer") != NULL && accepts_connections(probe->address)) {
        probe->outcome = CTL_DOCTOR_UNRESPONSIVE;
    }
    COPY(probe->why, why);
}

static const char *text_of(const struct kv_reply *reply)
{
    return reply->type == KV_STRING ? reply->data : "";
}

static void read_status(struct ctl_doctor_probe *probe, const struct kv_reply *status)
{
    const struct kv_reply *warnings = ctl_field(status, "warnings");
    COPY(probe->name, ctl_field_text(status, "name"));
    COPY(probe->cluster, ctl_field_text(status, "cluster"));
    COPY(probe->leader, ctl_field_text(status, "leader"));
    COPY(probe->role, ctl_field_text(status, "role"));
    COPY(probe->version, ctl_field_text(status, "version"));
    COPY(probe->health, ctl_field_text(status, "health"));
    COPY(probe->key_id, ctl_field_text(status, "encryption_key_id"));
    probe->term = ctl_field_number(status, "term");
    probe->warning[0] = 0;
    for (size_t i = 0; i < ctl_count_of(warnings, SIZE_MAX) && probe->warning[0] == 0; i++) {
        const char *warning = text_of(&warnings->items[i]);
        if (strstr(warning, "--insecure allows") == NULL) COPY(probe->warning, warning);
    }
}

static void read_members(struct ctl_doctor_probe *probe, const struct kv_reply *members)
{
    probe->row_count = 0;
    for (size_t i = 0;
         i < ctl_count_of(members, SIZE_MAX) && probe->row_count < CTL_DOCTOR_MEMBERS_MAX; i++) {
        const struct kv_reply *fields = members->items[i].items;
        if (ctl_count_of(&members->items[i], SIZE_MAX) < 6) continue;
        struct ctl_doctor_row *row = &probe->rows[probe->row_count++];
        COPY(row->name, text_of(&fields[0]));
        if (row->name[0] == 0) COPY(row->name, text_of(&fields[1]));
        COPY(row->client, text_of(&fields[3]));
        row->is_voter = strcmp(text_of(&fields[4]), "voter") == 0;
        row->is_connected = fields[5].type == KV_INTEGER && fields[5].integer != 0;
    }
}

static void read_findings(struct ctl_doctor_probe *probe, const struct kv_reply *reply,
                          const char *field)
{
    const struct kv_reply *list = ctl_field(reply, field);
    const uint64_t remote_ms = ctl_field_number(reply, "time_ms");
    const uint64_t local_ms = (uint64_t)ctl_wall_ms();
    const bool is_skewed = (local_ms > remote_ms ? local_ms - remote_ms : remote_ms - local_ms) >=
                           CLOCK_SKEW_MS;
    for (size_t i = 0; i < ctl_count_of(list, SIZE_MAX); i++) {
        const struct kv_reply *fields = &list->items[i];
        const char *severity = ctl_field_text(fields, "severity");
        struct finding finding = {.since_ms = ctl_field_number(fields, "since_ms")};
        while (finding.severity < FINDING_CRITICAL &&
               strcmp(severity, finding_severity_name(finding.severity)) != 0) {
            finding.severity++;
        }
        if (is_skewed && finding.since_ms != 0) finding.since_ms += local_ms - remote_ms;
        if (finding.since_ms > local_ms + CLOCK_SKEW_MS) finding.since_ms = 0;
        COPY(finding.code, ctl_field_text(fields, "code"));
        COPY(finding.member, ctl_field_text(fields, "member"));
        COPY(finding.what, ctl_field_text(fields, "what"));
        COPY(finding.advice, ctl_field_text(fields, "advice"));
        findings_add(&probe->findings, &finding);
    }
}

static struct undo_flush_status read_flush_status(const struct kv_reply *flush)
{
    for (enum undo_flush_state state = 0; state <= UNDO_FLUSH_PROTECTED; state++) {
        if (streq(ctl_field_text(flush, "undo_state"), undo_status_flush_name(state)))
            return (struct undo_flush_status){state, ctl_field_number(flush, "undo_until_ms")};
    }
    return (struct undo_flush_status){.state = UNDO_FLUSH_UNKNOWN};
}

static void read_backups(struct ctl_doctor_backups *backups, const struct kv_reply *reply)
{
    const struct kv_reply *age = ctl_field(reply, "backup_age_ms");
    const struct kv_reply *flushes = ctl_field(reply, "flushes");
    backups->is_reported = age->type == KV_INTEGER;
    backups->age_ms = age->integer;
    backups->is_missing = ctl_field_number(reply, "backup_missing") != 0;
    backups->undo_since_ms = ctl_field_number(reply, "undo_since_ms");
    backups->flush_count = ctl_count_of(flushes, EVENTS_MAX);
    for (size_t i = 0; i < backups->flush_count; i++) {
        struct flush_report *flush = &backups->flushes[i];
        flush->time_ms = ctl_field_number(&flushes->items[i], "time_ms");
        flush->revision_before = ctl_field_number(&flushes->items[i], "revision_before");
        flush->before_time_ms = ctl_field_number(&flushes->items[i], "before_time_ms");
        flush->databases = (uint16_t)ctl_field_number(&flushes->items[i], "databases");
        COPY(flush->text, ctl_field_text(&flushes->items[i], "text"));
        flush->undo = read_flush_status(&flushes->items[i]);
        const struct kv_reply *shard = ctl_field(&flushes->items[i], "shard");
        flush->shard = shard->type == KV_INTEGER ? shard->integer : -1;
    }
    flush_list_sort(backups->flushes, backups->flush_count); /* Older nodes do not. */
}

/* Nodes up to release 0.5 do not say what they know, so their health has to do. */
static void read_currency(struct ctl_doctor_probe *probe, const struct kv_reply *reply)
{
    struct ctl_doctor_backups *backups = &probe->backups;
    if (ctl_field(reply, "current")->type == KV_INTEGER) {
        backups->is_current = ctl_field_number(reply, "current") != 0;
        backups->is_complete = backups->is_current &&
                               ctl_field_number(reply, "shards_current") != 0;
    } else {
        backups->is_current = streq(probe->role, "leader") || streq(probe->health, "ok");
        backups->is_complete = backups->is_current &&
                               (!probe->has_shards || backups->undo_since_ms != 0);
    }
    backups->is_missing &= backups->is_current;
}

static void read_zones(struct ctl_doctor_probe *probe, const struct kv_reply *reply)
{
    struct zone_verdict *zones = &probe->zones;
    const struct kv_reply *failures = ctl_field(reply, "zone_failures");
    *zones = (struct zone_verdict){
        .failure_count = (uint32_t)ctl_count_of(failures, SHARD_NODES_MAX)};
    probe->has_zones = ctl_field(reply, "zone_tolerance")->type == KV_STRING;
    for (enum zone_tolerance tolerance = 0; tolerance < ZONE_TOLERANCES; tolerance++) {
        if (streq(ctl_field_text(reply, "zone_tolerance"), doctor_zones_name(tolerance)))
            zones->tolerance = tolerance;
    }
    COPY(zones->member, ctl_field_text(reply, "member_without_zone"));
    for (uint32_t i = 0; i < zones->failure_count; i++) {
        const struct kv_reply *shards = ctl_field(&failures->items[i], "shards");
        COPY(zones->failures[i].zone, ctl_field_text(&failures->items[i], "zone"));
        for (size_t k = 0; k < ctl_count_of(shards, SHARDS_MAX); k++)
            zones->failures[i].shards |= 1ull << (uint64_t)shards->items[k].integer % SHARDS_MAX;
    }
}

static enum kv_err query_node(struct ctl_doctor_probe *probe)
{
    const struct kv_reply *reply = NULL;
    enum kv_err err = KV_OK;
    probe->findings.count = 0;
    if (probe->kv == NULL) {
        err = kv_connect(&probe->options, &probe->kv);
        if (err == KV_OK) err = kv_stay(probe->kv, probe->address);
    }
    if (err == KV_OK) err = ctl_query(probe->kv, "KV.STATUS", NULL, &reply);
    if (err != KV_OK) return err;
    read_status(probe, reply);
    err = ctl_query(probe->kv, "KV.MEMBERS", NULL, &reply);
    if (err != KV_OK) return err;
    read_members(probe, reply);
    err = ctl_query(probe->kv, "KV.DOCTOR", NULL, &reply);
    probe->has_findings = err == KV_OK;
    probe->is_forbidden = err == KV_ERR_FAILED && strstr(kv_message(probe->kv), "NOPERM") != NULL;
    if (err == KV_OK) read_findings(probe, reply, "findings");
    if (err == KV_OK) read_findings(probe, reply, "consequences");
    if (err == KV_OK) read_backups(&probe->backups, reply);
    if (err == KV_OK) read_zones(probe, reply);
    probe->has_shards = err == KV_OK && ctl_field(reply, "fault_tolerance")->type == KV_INTEGER;
    if (probe->has_shards) probe->fault_tolerance = ctl_field(reply, "fault_tolerance")->integer;
    if (err == KV_OK) read_currency(probe, reply);
    if (err == KV_OK) ctl_doctor_read_overrides(probe, reply);
    return err == KV_ERR_FAILED ? KV_OK : err; /* Release 0.1 does not have this command. */
}

static void *run_probe(void *context)
{
    struct ctl_doctor_probe *probe = context;
    const enum kv_err err = query_node(probe);
    probe->outcome = CTL_DOCTOR_ANSWERED;
    if (err != KV_OK) classify_failure(probe, err);
    return NULL;
}

/* ---- all addresses --------------------------------------------------------------------------- */

/* Queries the addresses from @first on that are new or have answered before. */
static void run_probes(struct ctl_doctor *doctor, uint32_t first)
{
    pthread_t threads[sizeof doctor->visits / sizeof doctor->visits[0]];
    uint32_t count = 0;
    for (uint32_t i = first; i < doctor->probe_count; i++) {
        struct ctl_doctor_probe *probe = &doctor->visits[i];
        if (probe->why[0] != 0) continue;
        if (pthread_create(&threads[count], NULL, run_probe, probe) == 0) {
            count++;
        } else {
            (void)run_probe(probe);
        }
    }
    for (uint32_t i = 0; i < count; i++) (void)pthread_join(threads[i], NULL);
}

static const struct ctl_doctor_probe *add_probe(const struct ctl *ctl, struct ctl_doctor *doctor,
                                                struct slice address)
{
    struct ctl_doctor_probe *probe = &doctor->visits[doctor->probe_count];
    finding_copy(probe->address, sizeof probe->address, address);
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        if (strcmp(doctor->visits[i].address, probe->address) == 0) return &doctor->visits[i];
    }
    probe->options = ctl_access_options(ctl, probe->address);
    probe->options.database = 0;
    if (!ctl->has_timeout) probe->options.timeout_ms = TIMEOUT_MS;
    probe->options.connect_timeout_ms = probe->options.timeout_ms;
    doctor->probe_count++;
    return probe;
}

static enum ctl_exit probe_given(const struct ctl *ctl, struct ctl_doctor *doctor)
{
    const char *nodes = ctl_nodes(ctl);
    for (nodes += strspn(nodes, ", "); *nodes != 0; nodes += strspn(nodes, ", ")) {
        const size_t size = strcspn(nodes, ", ");
        if (doctor->probe_count == CTL_DOCTOR_GIVEN_MAX) {
            return ctl_complain(ctl, CTL_USAGE, "usage", "--nodes takes at most %u addresses",
                                CTL_DOCTOR_GIVEN_MAX);
        }
        (void)add_probe(ctl, doctor, slice_of(nodes, size));
        nodes += size;
    }
    if (doctor->probe_count == 0)
        return ctl_complain(ctl, CTL_USAGE, "usage", "--nodes needs an address, HOST:PORT");
    run_probes(doctor, 0);
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        if (doctor->visits[i].outcome != CTL_DOCTOR_INVALID) continue;
        return ctl_complain(ctl, CTL_USAGE, kv_err_name(KV_ERR_INVALID), "%s",
                            doctor->visits[i].why);
    }
    return CTL_DONE;
}

static bool is_in_cluster(const struct ctl_doctor *doctor, const struct ctl_doctor_probe *probe)
{
    return probe->outcome == CTL_DOCTOR_ANSWERED && strcmp(probe->cluster, doctor->cluster) == 0;
}

static bool lists_member(const struct ctl_doctor_probe *probe, const char *name)
{
    for (uint32_t i = 0; i < probe->row_count; i++) {
        if (strcmp(probe->rows[i].name, name) == 0) return true;
    }
    return false;
}

/* The first node that answers determines the cluster, as for other commands. The node with the highest term determines
 * the members. Two clusters often have the default name, so one of the two nodes must also list the other. */
static void list_members(struct ctl_doctor *doctor)
{
    const struct ctl_doctor_probe *first = NULL;
    const struct ctl_doctor_probe *best = NULL;
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        const struct ctl_doctor_probe *probe = &doctor->visits[i];
        if (probe->outcome != CTL_DOCTOR_ANSWERED || probe->row_count == 0) continue;
        if (first == NULL) first = best = probe;
        doctor->cluster = first->cluster;
        if (is_in_cluster(doctor, probe) && probe->term > best->term &&
            (lists_member(first, probe->name) || lists_member(probe, first->name)))
            best = probe;
    }
    if (best == NULL) return;
    for (uint32_t i = 0; i < best->row_count; i++) doctor->members[i].row = best->rows[i];
    doctor->member_count = best->row_count;
}

/* Matches replies to members, and adds what the other nodes report about members that did not answer. */
static void match_replies(struct ctl_doctor *doctor)
{
    for (uint32_t m = 0; m < doctor->member_count; m++) {
        struct ctl_doctor_member *member = &doctor->members[m];
        member->answer = NULL;
        member->row.is_connected = false;
        for (uint32_t i = 0; i < doctor->probe_count; i++) {
            const struct ctl_doctor_probe *probe = &doctor->visits[i];
            if (!is_in_cluster(doctor, probe)) continue;
            if (strcmp(probe->name, member->row.name) == 0) member->answer = probe;
            for (uint32_t r = 0; r < probe->row_count; r++) {
                if (strcmp(probe->rows[r].name, member->row.name) != 0) continue;
                member->row.is_connected |= probe->rows[r].is_connected;
                if (member->row.client[0] == 0) COPY(member->row.client, probe->rows[r].client);
            }
        }
        if (member->answer != NULL) member->attempt = member->answer;
    }
}

enum ctl_exit ctl_doctor_ask(const struct ctl *ctl, struct ctl_doctor *doctor)
{
    doctor->cluster = "";
    enum ctl_exit exit = ctl_access_resolve(ctl, true);
    if (exit == CTL_DONE) exit = probe_given(ctl, doctor);
    if (exit != CTL_DONE) return exit;
    list_members(doctor);
    /* A queried node may know further addresses. Each member adds at most one probe. */
    for (uint32_t first = 0; first < doctor->probe_count;) {
        first = doctor->probe_count;
        match_replies(doctor);
        for (uint32_t i = 0; i < doctor->member_count; i++) {
            struct ctl_doctor_member *member = &doctor->members[i];
            if (member->attempt != NULL || member->row.client[0] == 0) continue;
            member->attempt = add_probe(ctl, doctor, slice_text(member->row.client));
        }
        run_probes(doctor, first);
    }
    return CTL_DONE;
}

void ctl_doctor_query_again(struct ctl_doctor *doctor)
{
    run_probes(doctor, 0);
    match_replies(doctor);
}

void ctl_doctor_close(struct ctl_doctor *doctor)
{
    for (uint32_t i = 0; i < doctor->probe_count; i++) {
        kv_close(doctor->visits[i].kv);
        json_decref(doctor->visits[i].overrides);
        findings_close(&doctor->visits[i].findings);
    }
    findings_close(&doctor->findings);
}
