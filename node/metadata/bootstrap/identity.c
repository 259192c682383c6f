#include "node/metadata/bootstrap/identity.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/metadata/bootstrap/roster.h"
#include "node/metadata/bootstrap/sealed.h"
#include "storage/base/hash.h"

#define IDENTITY_MAGIC 0x79746E6564496B76u /* "vkIdenty" */
#define PEERS_MAGIC 0x7372656570566Bu
#define IDENTITY_VERSION 7u
#define IDENTITY_VERSION_CHUNKS 6u
#define IDENTITY_VERSION_SHARDED 5u
#define IDENTITY_VERSION_FIRST 3u /* of a cluster that still has its first members */
#define PEERS_VERSION 2u
#define PEER_ROW_SIZE 32u
#define PEER_ROW_OLD_SIZE 24u /* of version 1 */
#define FOLDER "shard-0000"

enum flag {
    FLAG_BEGUN = 1,
    FLAG_UNFINISHED = 2,
    FLAG_ACCEPTED = 4,
    FLAG_OUTDATED = 8,
    FLAG_CHANGED = 16,
    FLAG_SHARDED = 32,
    FLAG_CLUSTER_VERSION_8 = 64,
    FLAG_CLUSTER_VERSION_9 = 128,
    FLAG_NEW_CLUSTER = 256,
};

static uint32_t flags_of(uint32_t version)
{
    if (version == 1) return FLAG_BEGUN;
    if (version == 2) return FLAG_BEGUN | FLAG_UNFINISHED;
    const uint32_t flags = FLAG_BEGUN | FLAG_UNFINISHED | FLAG_ACCEPTED | FLAG_OUTDATED;
    if (version == IDENTITY_VERSION) return 2 * FLAG_NEW_CLUSTER - 1;
    if (version == IDENTITY_VERSION_CHUNKS)
        return flags | FLAG_CHANGED | FLAG_SHARDED | FLAG_CLUSTER_VERSION_8;
    if (version == IDENTITY_VERSION_SHARDED) return flags | FLAG_CHANGED | FLAG_SHARDED;
    return version == IDENTITY_VERSION_FIRST ? flags : flags | FLAG_CHANGED;
}

/* The start that is announced, and those before it. */
static bool read_starts(struct reader *reader, struct identity *identity)
{
    const uint32_t count = reader_u32(reader);
    const uint32_t zero = reader_u32(reader);
    if (reader->bad || zero != 0 || count == 0 || count > PEER_STARTS_MAX + 1) return false;
    identity->start_id = reader_u64(reader);
    identity->past_count = count - 1;
    for (uint32_t i = 0; i < identity->past_count; i++) identity->past[i] = reader_u64(reader);
    return !reader->bad;
}

static enum err decode_body(struct slice body, uint32_t version, struct identity *identity)
{
    struct reader reader = reader_of(body);
    identity->cluster_id = reader_u64(&reader);
    identity->node_id = reader_u64(&reader);
    identity->directory_id = reader_u64(&reader);
    identity->incarnation = reader_u64(&reader);
    const uint32_t flags = reader_u32(&reader);
    identity->is_begun = (flags & FLAG_BEGUN) != 0;
    identity->is_unfinished = (flags & FLAG_UNFINISHED) != 0;
    identity->is_accepted = (flags & FLAG_ACCEPTED) != 0;
    identity->is_outdated = (flags & FLAG_OUTDATED) != 0;
    identity->has_changed = (flags & FLAG_CHANGED) != 0;
    identity->is_sharded = (flags & FLAG_SHARDED) != 0;
    identity->has_cluster_version_8 = (flags & FLAG_CLUSTER_VERSION_8) != 0;
    identity->has_cluster_version_9 = (flags & FLAG_CLUSTER_VERSION_9) != 0;
    identity->is_new_cluster = (flags & FLAG_NEW_CLUSTER) != 0;
    identity->member_count = reader_u32(&reader);
    if (flags > flags_of(version)) return ERR_CORRUPT;
    identity->storage_id = version == 1 ? identity->cluster_id : reader_u64(&reader);
    if (reader.bad || identity->member_count > PEERS_MAX + 1) return ERR_CORRUPT;
    for (uint32_t i = 0; i < identity->member_count; i++) {
        struct identity_member *member = &identity->members[i];
        member->id = reader_u64(&reader);
        if (!sealed_text(&reader, member->name, sizeof member->name)) return ERR_CORRUPT;
        if (!sealed_text(&reader, member->address, sizeof member->address)) return ERR_CORRUPT;
    }
    if (!sealed_text(&reader, identity->name, sizeof identity->name)) return ERR_CORRUPT;
    if (version > 2 && !read_starts(&reader, identity)) return ERR_CORRUPT;
    return reader.bad || reader.at != reader.end ? ERR_CORRUPT : OK;
}

enum err identity_decode(struct slice bytes, struct identity *identity)
{
    uint32_t version = 0;
    struct slice body;
    *identity = (struct identity){0};
    const enum err err = sealed_open(bytes, IDENTITY_MAGIC, IDENTITY_VERSION, &version, &body);
    return err == OK ? decode_body(body, version, identity) : err;
}

void identity_encode(const struct identity *identity, struct buf *out)
{
    uint32_t flags = 0;
    if (identity->is_begun) flags |= FLAG_BEGUN;
    if (identity->is_unfinished) flags |= FLAG_UNFINISHED;
    if (identity->is_accepted) flags |= FLAG_ACCEPTED;
    if (identity->is_outdated) flags |= FLAG_OUTDATED;
    if (identity->has_changed) flags |= FLAG_CHANGED;
    if (identity->is_sharded) flags |= FLAG_SHARDED;
    if (identity->has_cluster_version_8) flags |= FLAG_CLUSTER_VERSION_8;
    if (identity->has_cluster_version_9) flags |= FLAG_CLUSTER_VERSION_9;
    if (identity->is_new_cluster) flags |= FLAG_NEW_CLUSTER;
    uint32_t version = IDENTITY_VERSION_FIRST;
    while (flags > flags_of(version)) version++;
    sealed_begin(out, IDENTITY_MAGIC, version);
    buf_u64(out, identity->cluster_id);
    buf_u64(out, identity->node_id);
    buf_u64(out, identity->directory_id);
    buf_u64(out, identity->incarnation);
    buf_u32(out, flags);
    buf_u32(out, identity->member_count);
    buf_u64(out, identity->storage_id);
    for (uint32_t i = 0; i < identity->member_count; i++) {
        buf_u64(out, identity->members[i].id);
        buf_sized(out, slice_text(identity->members[i].name));
        buf_sized(out, slice_text(identity->members[i].address));
    }
    buf_sized(out, slice_text(identity->name));
    buf_u32(out, identity->past_count + 1);
    buf_u32(out, 0);
    buf_u64(out, identity->start_id);
    for (uint32_t i = 0; i < identity->past_count; i++) buf_u64(out, identity->past[i]);
    sealed_end(out);
}

static uint64_t non_zero(uint64_t id)
{
    id &= INT64_MAX; /* Fits every client's integers. */
    return id != 0 ? id : 1;
}

static void add_member(struct identity *identity, const struct config *config, uint64_t origin,
                       const char *name, const char *address)
{
    struct buf text = {0};
    struct identity_member *member = &identity->members[identity->member_count++];
    buf_sized(&text, slice_text(config->cluster_token));
    buf_sized(&text, slice_text(name));
    buf_sized(&text, slice_text(address));
    member->id = non_zero(hash64_seeded(text.data, text.size, origin));
    (void)snprintf(member->name, sizeof member->name, "%s", name);
    (void)snprintf(member->address, sizeof member->address, "%s", address);
    if (strcmp(name, config->name) == 0) identity->node_id = member->id;
    identity->cluster_id = hash64_seeded(text.data, text.size, identity->cluster_id);
    buf_close(&text);
}

enum err identity_make(const struct config *config, uint64_t origin, uint64_t random,
                       struct identity *identity, char *message)
{
    *identity = (struct identity){.cluster_id = origin};
    if (config->member_count == 0) {
        add_member(identity, config, origin, config->name, config->advertise_peer);
    }
    for (uint32_t i = 0; i < config->member_count; i++) {
        add_member(identity, config, origin, config->members[i].name, config->members[i].address);
    }
    if (identity->node_id == 0) {
        (void)snprintf(
            message, 512,
            "option cluster does not list this node's name %s: it must name every first member",
            config->name);
        return ERR_INVALID;
    }
    identity->cluster_id = non_zero(identity->cluster_id);
    identity->storage_id = identity->cluster_id;
    identity->directory_id = non_zero(random);
    (void)snprintf(identity->name, sizeof identity->name, "%s", config->name);
    return OK;
}

bool identity_has_file(struct disk *disk, const char *name)
{
    disk_file file = -1;
    if (disk->open(disk->context, name, false, &file) != OK) return false;
    disk->close(disk->context, file);
    return true;
}

/* The first start in an empty directory. */
static enum err make(const struct config *config, struct disk *disk, uint64_t random,
                     struct identity *identity, char *message)
{
    struct buf names = {0};
    enum err err = disk->list(disk->context, FOLDER, &names);
    const bool is_used = err == OK && names.size > 0;
    buf_close(&names);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    if (is_used && !identity_has_file(disk, IDENTITY_RESTORING_FILE)) {
        (void)snprintf(
            message, 512,
            "file identity is missing but folder shard-0000 is not empty; put the file back from a "
            "copy; " ADVICE_DAMAGED);
        return ERR_CORRUPT;
    }
    if (identity_has_file(disk, IDENTITY_RESTORING_FILE)) {
        (void)snprintf(message, 512,
                       "a backup was being restored here, and that was not finished: run kvctl "
                       "backup restore again");
        return ERR_CORRUPT;
    }
    err = identity_make(config, 0, random, identity, message);
    identity->is_new = err == OK;
    identity->is_new_cluster = err == OK;
    return err;
}

void identity_reincarnate(struct identity *identity, uint64_t random)
{
    /* A start without an id is one of an earlier version of the file: peers know of its count alone. */
    if (identity->start_id != 0) {
        memmove(identity->past + 1, identity->past,
                (PEER_STARTS_MAX - 1) * sizeof identity->past[0]);
        identity->past[0] = identity->start_id;
        if (identity->past_count < PEER_STARTS_MAX) identity->past_count++;
    }
    identity->incarnation++;
    uint8_t number[8];
    put_u64(number, identity->incarnation);
    identity->start_id = non_zero(hash64_seeded(number, sizeof number, random));
    identity->is_accepted = false;
    identity->is_reused = false;
}

enum err identity_read(struct disk *disk, struct identity *identity, char *message)
{
    struct buf bytes = {0};
    message[0] = 0;
    enum err err = disk_read_whole(disk, IDENTITY_FILE, SEALED_SIZE_MAX, &bytes);
    if (err == OK) err = identity_decode(buf_slice(&bytes), identity);
    buf_close(&bytes);
    if (err != OK && err != ERR_NOT_FOUND) sealed_describe_error(IDENTITY_FILE, err, message);
    return err;
}

/* There is nobody who could take notice of a start. */
static enum err find_others(struct disk *disk, const struct identity *identity, bool *is_alone,
                            char *message)
{
    struct roster roster;
    const enum err err = roster_read(disk, identity, &roster, message);
    *is_alone = err == OK && roster_is_alone(&roster, identity->node_id);
    roster_close(&roster);
    return err;
}

enum err identity_open(const struct config *config, struct disk *disk, uint64_t random,
                       struct identity *identity, char *message)
{
    *identity = (struct identity){0};
    enum err err = identity_read(disk, identity, message);
    if (err == ERR_NOT_FOUND) err = make(config, disk, random, identity, message);
    if (err == OK && strcmp(identity->name, config->name) != 0) {
        (void)snprintf(message, 512,
                       "this data directory belongs to %s (id %016" PRIx64
                       "), not to %s: check the options name and data",
                       identity->name, identity->node_id, config->name);
        err = ERR_FOREIGN;
    }
    if (err == OK && identity->is_unfinished) {
        (void)snprintf(message, 512,
                       "file identity: a forced recovery was started here and not finished; "
                       "nothing was changed: run kvnode recover again");
        err = ERR_CORRUPT;
    }
    /* Nobody has heard of the last start, or everybody refused it: it is still the same one. */
    bool is_alone = false;
    if (err == OK) err = find_others(disk, identity, &is_alone, message);
    const bool is_next = identity->is_accepted || identity->start_id == 0 || is_alone;
    identity->is_reused = !is_next;
    if (err == OK && is_next) identity_reincarnate(identity, random);
    /* A new directory gets its identity before anything else is made in it; an old one is not touched until all
     * that is in it was found to be sound. */
    if (err == OK && identity->is_new) err = identity_save(disk, identity);
    if (err != OK && message[0] == 0) {
        (void)snprintf(message, 512, "file identity: %s", err_name(err));
    }
    return err;
}

enum err identity_save(struct disk *disk, const struct identity *identity)
{
    struct buf bytes = {0};
    identity_encode(identity, &bytes);
    const enum err err = disk->replace(disk->context, IDENTITY_FILE, buf_slice(&bytes));
    buf_close(&bytes);
    return err;
}

enum err identity_begin(struct disk *disk, struct identity *identity)
{
    identity->is_begun = true;
    return identity_save(disk, identity);
}

enum err identity_decode_peer(struct slice bytes, uint32_t at, struct peer_identity *peer)
{
    uint32_t version = 0;
    struct slice body;
    const enum err err = sealed_open(bytes, PEERS_MAGIC, PEERS_VERSION, &version, &body);
    if (err != OK) return err;
    const uint64_t row_size = version == 1 ? PEER_ROW_OLD_SIZE : PEER_ROW_SIZE;
    if (body.size % row_size != 0) return ERR_CORRUPT;
    if (at >= body.size / row_size) return ERR_NOT_FOUND;
    const uint8_t *row = body.data + at * row_size;
    peer->node_id = get_u64(row);
    peer->directory_id = get_u64(row + 8);
    peer->incarnation = get_u64(row + 16);
    peer->start_id = version == 1 ? 0 : get_u64(row + 24);
    return OK;
}

enum err identity_load_peers(struct disk *disk, struct peers *peers, char *message)
{
    struct buf bytes = {0};
    struct peer_identity row = {0};
    enum err err = disk_read_whole(disk, IDENTITY_PEERS_FILE, SEALED_SIZE_MAX, &bytes);
    if (err == ERR_NOT_FOUND) return OK;
    for (uint32_t i = 0; err == OK; i++) {
        err = identity_decode_peer(buf_slice(&bytes), i, &row);
        struct peer *peer = err == OK ? peers_find(peers, row.node_id) : NULL;
        if (peer != NULL && row.directory_id == 0) {
            peer->is_unlisted = row.start_id != 0;
            peer->is_pending = peer->is_unlisted && row.incarnation == 0;
        }
        if (peer == NULL || row.directory_id == 0) continue;
        peer->identity.directory_id = row.directory_id;
        peer->identity.incarnation = row.incarnation;
        peer->identity.start_id = row.start_id;
    }
    buf_close(&bytes);
    if (err == ERR_NOT_FOUND) return OK;
    sealed_describe_error(IDENTITY_PEERS_FILE, err, message);
    return err;
}

void identity_encode_peers(const struct peers *peers, struct buf *out)
{
    sealed_begin(out, PEERS_MAGIC, PEERS_VERSION);
    for (uint32_t i = 0; i < peers->count; i++) {
        if (!peer_exists(&peers->list[i])) continue;
        buf_u64(out, peers->list[i].identity.node_id);
        buf_u64(out, peers->list[i].identity.directory_id);
        buf_u64(out, peers->list[i].identity.incarnation);
        buf_u64(out, peers->list[i].identity.start_id);
        if (!peers->list[i].is_unlisted) continue;
        /* A second row without a directory id marks the start as unlisted. Release 0.5 skips it. */
        buf_u64(out, peers->list[i].identity.node_id);
        buf_u64(out, 0);
        buf_u64(out, peers->list[i].is_pending ? 0 : peers->list[i].identity.incarnation);
        buf_u64(out, peers->list[i].identity.start_id);
    }
    sealed_end(out);
}
