/* channel_inner.h - how channels are multiplexed.
 *
 * All channels that one core opens to another share a mux. Its messages are numbered in each direction. A gap, a
 * broken peer connection or silence ends the mux with all of its channels; nothing is retransmitted.
 *
 *   message  0 u64 mux id   8 u64 sequence number   16 u8 flags   17 u64 bytes of messages received   25 records
 *   record   0 u8 kind      1 u64 channel id         9 u32 size   13 payload */
#ifndef KV_REPLICATION_BUS_CHANNEL_INNER_H
#define KV_REPLICATION_BUS_CHANNEL_INNER_H

#include "node/replication/bus/channel.h"
#include "storage/base/hashtable.h"

enum channel_record {
    CHANNEL_RECORD_OPEN = 1, /* u8 client mode, u8 protocol, u8 database, u8 TLS */
    CHANNEL_RECORD_LOGIN,    /* login_encode_upstream() */
    CHANNEL_RECORD_DATA,
    CHANNEL_RECORD_CREDIT, /* u32 bytes consumed */
    CHANNEL_RECORD_EOF,
    CHANNEL_RECORD_CLOSE,
    CHANNEL_RECORD_REFUSE,
    CHANNEL_RECORD_CANCEL,     /* u8 enum departure_kind; from WIRE_LEVEL_CHUNKS on */
    CHANNEL_RECORD_WAIT,       /* wait_state_encode(); only if the mux reads_waits */
    CHANNEL_RECORD_INVALIDATE, /* See channel_invalidate(); only if the mux reads_waits */
};

struct channel_mux {
    struct list all;
    struct list channels; /* By channel.all. */
    struct list dirty;    /* Channels with something to send, by channel.dirty. */
    struct hashtable table;
    struct bus_address peer;
    uint64_t id;
    bool is_dialer; /* This core opens the channels. */
    bool owes_message;
    bool reads_waits; /* The peer knows CHANNEL_RECORD_WAIT and CHANNEL_RECORD_INVALIDATE. */
    uint64_t next_channel_id;
    uint64_t sent_count, received_count;   /* Messages. */
    uint64_t sent_size, acknowledged_size; /* Bytes sent, and those that the peer has received. */
    uint64_t received_size, reported_size; /* Bytes received, and those acknowledged to the peer. */
    uint64_t heard_ms;
};

struct channel {
    struct core *core;
    struct channel_mux *mux; /* NULL once the state is not CHANNEL_OPEN. */
    struct list all, dirty;
    struct list pending; /* In channels.pending. */
    struct hashtable_node link;
    uint64_t id;
    enum channel_state state;
    /* The client, or at the far end the upstream session. May be NULL. */
    struct session *session;
    bool is_accepted; /* This is the far end. */
    bool is_eof;      /* A half-close is to be sent, or was received. */
    uint8_t cancel;   /* Likewise for a cancellation: enum departure_kind. */
    /* The owner has closed it: it is freed after sending this kind of record. */
    uint8_t last_record;
    struct channel_options options;
    uint64_t open_sequence; /* The message that opened it; UINT64_MAX: not sent yet. */
    uint64_t rules_hash;    /* Of the user in the last login. */
    struct buf login;       /* To be sent, or received and not applied. */
    struct buf wait;        /* A report to be sent. */
    struct buf in, out;
    uint64_t in_start, out_start;
    uint64_t credit;         /* Bytes that may be sent. */
    uint64_t consumed_size;  /* Not yet returned as credit. */
    bool has_invalidation;   /* One is to be sent, or was received and not taken. */
    struct buf invalid_keys; /* Its keys; empty: all. */
};

struct channels {
    struct list muxes;
    struct list pending; /* Accepted channels with news for their session. */
    struct buf message;
    uint64_t tick_ms;
};

/* channel_mux.c: returns the mux for channels to @to, which is created if needed. */
struct channel_mux *channel_mux_dial(struct core *core, struct bus_address to);
/* There is at most one mux in each direction. Returns NULL if there is none. */
struct channel_mux *channel_mux_find(struct core *core, struct bus_address peer, bool is_dialer);

/* channel.c */
/* Appends the next records of @channel to @out. May free it. */
void channel_encode(struct channel *channel, struct buf *out);
/* Applies the next record. Returns false if it is malformed. */
bool channel_decode(struct core *core, struct channel_mux *mux, struct reader *records);
/* Removes @channel from its mux and notifies its owner. May free it. */
void channel_end(struct channel *channel, enum channel_state state);
/* Sends the client's user again if its rules have changed. */
void channel_refresh_login(struct channel *channel);
/* Frees the large buffers that are empty. */
void channel_trim(struct channel *channel);

#endif
