/* search_index.h - the in-memory contents of one search index.
 *
 * A term is a word, a tag or a number of one field. The index is both inverted and forward: each term lists the
 * documents that have it, and each document lists its terms in text order. A query takes its candidates from the first,
 * and tests them against the second. The dictionary is ordered, so prefixes and numeric ranges are ranges of terms.
 *
 * Every key that the index has heard of has an entry. A change only queues the entry; the indexer (indexer.h) later
 * replaces its document. The functions with a context may pause, and leave everything reachable if they never
 * resume. */
#ifndef KV_SEARCH_SEARCH_INDEX_H
#define KV_SEARCH_SEARCH_INDEX_H

#include "node/search/schema.h"
#include "storage/base/hashtable.h"
#include "storage/index/keydir.h"
#include "node/search/search_history.h"
#include "node/search/search_stems.h"
#include "node/search/search_vectors.h"

#define SEARCH_TERM_SIZE_MAX 1024u     /* The rest of a longer term is replaced by a hash. */
#define SEARCH_OCCURRENCES_MAX 2000000 /* Of one document. */
#define SEARCH_KNOWN_TERM UINT16_MAX
#define SEARCH_REPEATED UINT32_MAX
#define SEARCH_UNLINKED                                                                            \
    (UINT32_MAX - 1) /* It was a posting of a document that has been replaced. */
#define SEARCH_ALLOCATION_SIZE                                                                     \
    16u /* The overhead that search_index.size counts for each allocation. */

/* One place where a document has a term. */
struct search_occurrence {
    struct search_term *term; /* NULL: a gap between two values, which no phrase spans. */
    uint32_t posting;         /* Its place in term.postings, or one of the above. */
    uint32_t offset;          /* From the start of its document. */
};

struct search_term {
    struct search_occurrence **postings; /* The first occurrence in each document, in no order. */
    struct search_occurrence *only;      /* The array of postings while its capacity is 1. */
    uint32_t count, capacity;
    uint32_t number; /* In a checkpoint (checkpoint_format.h). */
    uint16_t size;
    uint8_t bytes[]; /* See search_term_begin(). */
};

/* What a document has of one field. */
struct search_value {
    union {
        uint64_t expiry_ms;   /* Of a hash field, if has_expiry. */
        uint64_t source_hash; /* Otherwise: of what it was extracted from. */
    };
    uint32_t first, count; /* Its occurrences. */
    /* Its data: each struct stored_vector, the first number, or the text by which it sorts. */
    uint32_t offset : 31;
    uint32_t has_expiry : 1; /* The source hash then precedes its data. */
    uint32_t size : 29;
    uint32_t has_stop_words : 1; /* A u32 size and a packed list (stop_words.h) follow its data. */
    uint32_t is_present : 1;
    uint32_t has_data : 1; /* False for long text, which is read from the key when it is needed. */
};

/* One allocation: this, the values, their data, the occurrences, and a copy of a short key. */
struct search_document {
    struct search_entry *entry;
    uint64_t revision; /* Of its key. */
    uint64_t expiry_ms;
    uint64_t field_dues[2]; /* As metadata.dues. */
    uint32_t data_offset, occurrences_offset;
    uint32_t occurrence_count;
    uint32_t word_count : 24;
    uint32_t key_size : 8; /* Of the copy; 0: there is none. */
    struct search_value values[];
};

struct search_entry {
    struct hashtable_node link;
    struct search_entry *next; /* In the queue. */
    uint32_t slot;
    uint32_t key_size;
    uint32_t log_index; /* The low half of that of its last change. */
    bool is_queued;
    bool has_failed; /* A value of the key does not fit the schema. */
    uint8_t key[];
};

struct search_slot {
    struct search_entry *entry;
    struct search_document *document; /* NULL: the key is not indexed. */
};

/* A document before it joins an index. The buffers are reused. */
struct search_draft {
    struct search_document *head; /* With its values, whose offsets are into `data`. */
    struct buf head_room;
    struct buf data;
    /* For each occurrence: u16 size, which is 0 for a gap, and the term; or SEARCH_KNOWN_TERM and a pointer. */
    struct buf terms;
};

/* The new terms that search_index_cost() has counted with the same seed. One that is displaced is counted again. */
struct search_counted {
    struct buf *hashes;
    uint64_t seed;
    uint64_t size;        /* Grows by their cost. */
    bool includes_tables; /* Vectors also cost their rows. */
};

/* Zero-initialized, apart from the first two fields. */
struct search_index {
    struct schema schema;
    uint64_t hash_seed;
    struct hashtable entries;
    struct search_slot *slots; /* One for each entry, in no order. */
    uint32_t slot_count, slot_capacity;
    struct keydir *terms; /* The values are pointers to the terms. NULL: there never was one. */
    struct search_stems stems;
    struct search_entry *queue_head, *queue_tail;
    uint64_t queued_count, taken_count;  /* Since the start. */
    struct search_document *replaced;    /* While its postings are being removed. */
    const struct search_entry *changing; /* Its new document may be incomplete. */
    struct search_vectors vectors;
    uint64_t document_count, failure_count, word_count, posting_count;
    uint64_t size;       /* Without the dictionary, the tables and the history. */
    uint64_t extra_size; /* The part of it from search_document_extra_size(). */
    struct search_history history;
    uint64_t revision; /* For the history: of the state that the indexer has read last. */
    /* The progress of search_index_free_some(). */
    bool is_freeing_terms;
    const struct keydir_entry *next_term;
    struct keydir_cursor cursor;
};

/* ---- terms ----------------------------------------------------------------------------------- */

/* A term is a byte for its field, and then the text or an order-preserving form of the number. The caller appends the
 * text between these two calls. The first returns the offset that the second takes. */
uint64_t search_term_begin(struct buf *out, uint32_t field);
void search_term_end(struct buf *out, uint64_t begin);
void search_term_number(struct buf *out, uint32_t field, double number);
/* The number in a term of a GEO field. */
double search_term_geo_score(struct slice bytes);

static inline struct slice search_term_bytes(const struct search_term *term)
{
    return slice_of(term->bytes, term->size);
}
static inline struct slice search_term_text(struct slice bytes)
{
    return slice_of(bytes.data + 1, bytes.size - 1);
}
/* The term of an @entry of the dictionary. */
struct search_term *search_term_of(const struct keydir_entry *entry);
/* Makes room for @count postings. */
void search_term_reserve(struct search_index *index, struct search_term *term, uint32_t count);
/* NULL if no document has it. */
struct search_term *search_term_find(const struct search_index *index, struct slice bytes);

/* ---- documents ------------------------------------------------------------------------------- */

static inline struct slice search_key_of(const struct search_entry *entry)
{
    return slice_of(entry->key, entry->key_size);
}
static inline struct search_occurrence *
search_occurrences_of(const struct search_document *document)
{
    return (void *)((uint8_t *)document + document->occurrences_offset);
}
/* The copy saves each match of a query a cache miss. */
static inline struct slice search_document_key(const struct search_document *document)
{
    return document->key_size > 0
               ? slice_of(search_occurrences_of(document) + document->occurrence_count,
                          document->key_size)
               : search_key_of(document->entry);
}
static inline struct search_document *search_document_of(const struct search_occurrence *occurrence)
{
    return (void *)((uint8_t *)occurrence - occurrence->offset);
}
/* Numbers and vectors are aligned to 8. */
static inline struct slice search_data_of(const struct search_document *document, uint32_t field)
{
    const struct search_value *value = &document->values[field];
    return slice_of((const uint8_t *)document + document->data_offset + value->offset, value->size);
}
static inline struct slice search_stop_words_of(const struct search_document *document,
                                                uint32_t field)
{
    const struct slice data = search_data_of(document, field);
    const uint8_t *end = data.data + data.size;
    if (!document->values[field].has_stop_words) return slice_of(end, 0);
    return slice_of(end + sizeof(uint32_t), get_u32(end));
}

/* What @document takes beyond its size in release 0.4, at most: its revision, stop words, the source hashes of fields
 * with a TTL, and the headers of vectors. */
uint64_t search_document_extra_size(const struct schema *schema,
                                    const struct search_document *document);

/* ---- changes --------------------------------------------------------------------------------- */

/* Returns the last complete document of @key, or NULL. */
const struct search_document *search_index_find(const struct search_index *index, struct slice key);
/* Returns the entry of @key. If it is new, it must be queued. */
struct search_entry *search_index_entry(struct search_index *index, struct slice key);
void search_index_queue_entry(struct search_index *index, struct search_entry *entry);
/* Queues @key, which may have changed. Does not change what a query sees. */
void search_index_queue(struct search_index *index, struct slice key);
/* Takes the oldest entry off the queue; NULL: it is empty. Call search_index_put() for it, or queue it again. */
struct search_entry *search_index_take(struct search_index *index);
/* Upper bounds on the memory that @draft adds: to any index, and to @index as the document of @key.
 * The second adds the cost of new terms to @counted instead. */
uint64_t search_index_cost_max(const struct search_draft *draft);
uint64_t search_index_cost(const struct document_context *context, const struct search_index *index,
                           struct slice key, const struct search_draft *draft,
                           struct search_counted *counted);
/* Adds an occurrence of a @term that stays in the index until search_index_put(), or a gap for NULL. */
void search_draft_add_known(struct search_draft *draft, const struct search_term *term);
void search_draft_close(struct search_draft *draft);
/* Replaces the document of @entry. Without @draft, it has none, and is removed unless it is queued or @has_failed.
 * The history takes over all memory that leaves the index. */
void search_index_put(const struct document_context *context, struct search_index *index,
                      struct search_entry *entry, const struct search_draft *draft,
                      bool has_failed);

uint64_t search_index_size(const struct search_index *index);
/* Frees up to @count documents or terms of an index that is no longer used. True: only index.terms is left, which the
 * caller destroys. */
bool search_index_free_some(struct search_index *index, uint64_t count);

/* Verifies an index that is not being freed. @is_being_changed: an entry has been taken, and search_index_put() has not
 * returned for it. */
void search_index_check(const struct search_index *index, bool is_being_changed);

#endif
