#include "node/host/host_crew.h"

#include <fcntl.h>

#include "node/host/host_connection.h"
#include "node/host/host_log.h"
#include "node/host/host_share.h"
#include "node/host/host_tsan.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define LOAN_SHARE 16u /* of what is free: those who never read do not use it all up */
#define OWN_SIZE HOST_COPY_CLIENT_SIZE
#define END_SIZE (OWN_SIZE - HOST_WORKER_TELL_SIZE) /* of an offer, which is not accepted on loan */

STATIC_CHECK(HOST_WORKER_TELL_SIZE < OWN_SIZE, "a client that is clogged is always heard of again");

static void order(const struct host_remote *remote, struct host_letter letter)
{
    letter.about = remote->client;
    host_mail_write(&remote->hand->worker.orders, letter);
}

/* ---- what the core asks --------------------------------------------------------------------------------- */

static uint64_t loan_of(const struct host_remote *remote)
{
    const uint64_t unwritten = remote->given_size - remote->written_size;
    return unwritten > OWN_SIZE ? unwritten - OWN_SIZE : 0;
}

static void count(struct host_crew *crew, struct host_remote *remote, uint64_t given_size,
                  uint64_t written_size)
{
    CHECK(written_size <= given_size);
    crew->lent_size -= loan_of(remote);
    remote->given_size = given_size;
    remote->written_size = written_size;
    crew->lent_size += loan_of(remote);
}

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t host_crew_share(uint64_t size, uint64_t unwritten_size, uint64_t lent_size)
{
    const uint64_t own = OWN_SIZE - least(unwritten_size, OWN_SIZE);
    if (size <= own) return size;
    const uint64_t room = least(HOST_CREW_WINDOW_SIZE - unwritten_size,
                                own + (HOST_CREW_LENT_SIZE - lent_size) / LOAN_SHARE);
    const uint64_t share = least(room, size - least(size, END_SIZE));
    return share > own ? share : own;
}

static uint64_t crew_send(void *context, void *pointer, const uint8_t *data, uint64_t size)
{
    struct host_crew *crew = ((struct host_net *)context)->crew;
    struct host_remote *remote = &((struct host_connection *)pointer)->remote;
    if (remote->hand == NULL) return crew->local.client_send(context, pointer, data, size);
    const uint64_t taken = host_crew_share(size, remote->given_size - remote->written_size,
                                           crew->lent_size);
    remote->is_clogged = taken < size;
    if (taken == 0) return 0;
    count(crew, remote, remote->given_size + taken, remote->written_size);
    order(remote, (struct host_letter){.kind = HOST_ORDER_SEND, .bytes = slice_of(data, taken)});
    return taken;
}

static void crew_pause(void *context, void *pointer, bool paused)
{
    const struct host_crew *crew = ((struct host_net *)context)->crew;
    const struct host_remote *remote = &((struct host_connection *)pointer)->remote;
    if (remote->hand == NULL) {
        crew->local.client_pause(context, pointer, paused);
    } else {
        order(remote, (struct host_letter){.kind = HOST_ORDER_PAUSE, .number = paused});
    }
}

static int crew_file(void *context, void *pointer)
{
    const struct host_crew *crew = ((struct host_net *)context)->crew;
    const struct host_remote *remote = &((struct host_connection *)pointer)->remote;
    return remote->hand == NULL ? crew->local.client_file(context, pointer) : remote->file;
}

/* ---- clients come and go -------------------------------------------------------------------------------- */

void host_crew_enter(struct host_crew *crew, struct host_connection *connection)
{
    connection->remote.is_kept = crew->keep_count > 0;
    if (connection->remote.is_kept) {
        crew->keep_count--;
    } else {
        list_append(&crew->coming, &connection->remote.all);
    }
}

/* libuv cannot move a handle to another loop, nor close one without its file: the worker gets a duplicate. When there
 * is no file handle for that, the client stays with the loop. */
static void hand_over(struct host_crew *crew, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    struct host_tls *tls = connection->socket.tls;
    const int file = crew->local.client_file(crew->net, connection);
    remote->file = host_tsan_fresh(fcntl(file, F_DUPFD_CLOEXEC, 0));
    if (remote->file < 0) return;
    remote->hand = crew->hands;
    for (struct host_hand *hand = crew->hands; hand < crew->hands + crew->count; hand++) {
        if (hand->client_count < remote->hand->client_count) remote->hand = hand;
    }
    remote->hand->client_count++;
    remote->is_tls = tls != NULL;
    remote->chain = host_tls_chain(tls);
    list_append(&crew->handed, &remote->all);
    host_connection_give_up(connection);
    remote->client = host_worker_adopt(&remote->hand->worker, connection, remote->file, tls,
                                       connection->is_paused);
}

static void hand_over_all(struct host_crew *crew)
{
    LIST_EACH(struct host_connection, connection, &crew->coming, remote.all) {
        if (host_socket_is_writing(&connection->socket)) continue; /* when that is done */
        list_remove(&connection->remote.all);
        if (connection->session == NULL || connection->socket.is_broken) continue;
        hand_over(crew, connection);
    }
}

void host_crew_cork(struct host_connection *connection)
{
    order(&connection->remote, (struct host_letter){.kind = HOST_ORDER_CORK});
}

void host_crew_finish(struct host_connection *connection)
{
    order(&connection->remote, (struct host_letter){.kind = HOST_ORDER_FINISH});
}

void host_crew_drop(struct host_crew *crew, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    if (remote->hand == NULL) {
        list_remove(&remote->all);
        crew->keep_count += remote->is_kept;
        return;
    }
    crew->dropped_count++;
    order(remote, (struct host_letter){.kind = HOST_ORDER_DROP});
}

/* Its worker has closed it, and it was dropped here. */
static void forget(struct host_crew *crew, struct host_connection *connection)
{
    struct host_remote *remote = &connection->remote;
    count(crew, remote, remote->given_size, remote->given_size);
    crew->dropped_count--;
    remote->hand->client_count--;
    list_remove(&remote->all);
    sk_X509_pop_free(remote->chain, X509_free);
    host_connection_release(connection);
}

/* ---- letters -------------------------------------------------------------------------------------------- */

static void hear(struct host_crew *crew, const struct host_letter *letter)
{
    struct core *core = crew->net->core;
    struct host_connection *connection = letter->about;
    struct host_remote *remote = &connection->remote;
    if (letter->kind == HOST_SAID_GONE) {
        host_connection_lose(connection);
        order(remote, (struct host_letter){.kind = HOST_ORDER_FORGET});
        forget(crew, connection);
        return;
    }
    const bool has_written = letter->number > remote->written_size;
    count(crew, remote, remote->given_size, letter->number);
    if (has_written && remote->is_clogged && connection->session != NULL) {
        remote->is_clogged = false;
        core_client_writable(core, connection->session);
    }
    if (connection->session == NULL) return;
    if (letter->kind == HOST_SAID_BYTES) {
        core_client_commands(core, connection->session, letter->bytes, letter->note);
    } else if (letter->kind == HOST_SAID_EOF) {
        connection->is_eof = true;
        core_client_eof(core, connection->session);
    } else if (letter->kind == HOST_SAID_FAILED) {
        host_connection_fail(connection);
    }
}

void host_crew_take(struct host_crew *crew)
{
    for (struct host_hand *hand = crew->hands; hand < crew->hands + crew->count; hand++) {
        host_mail_take(&hand->worker.said);
        for (struct host_letter letter; host_mail_read(&hand->worker.said, &letter);) {
            hand->taken_size += letter.bytes.size;
            if (letter.kind == HOST_SAID_WAITS) {
                hand->is_waiting = true;
            } else {
                hear(crew, &letter);
            }
        }
    }
}

/* What was taken is told last, so that a client is paused before it could be read again. And nobody is woken for that
 * alone who does not wait for it. */
static void post(struct host_hand *hand)
{
    struct host_mail *orders = &hand->worker.orders;
    if (orders->written.size == 0 && !hand->is_waiting) return;
    if (hand->told_size != hand->taken_size) {
        host_mail_write(orders,
                        (struct host_letter){.kind = HOST_ORDER_TAKEN, .number = hand->taken_size});
    }
    hand->told_size = hand->taken_size;
    hand->is_waiting = false;
    (void)host_mail_post(orders);
}

/* It only keeps the loop from sleeping: a turn follows. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

bool host_crew_is_behind(const struct host_crew *crew)
{
    return crew != NULL && crew->dropped_count > crew->net->closing_max / 4;
}

void host_crew_post(struct host_crew *crew)
{
    struct host_net *net = crew->net;
    hand_over_all(crew);
    for (enum host_face face = 0; host_crew_is_behind(crew) && face < HOST_FACE_COUNT; face++) {
        if (face != HOST_FACE_LINK) net->listeners[face].budget = 0;
    }
    for (uint32_t i = 0; i < crew->count; i++) post(&crew->hands[i]);
    bool sleeps = !uv_is_active((const uv_handle_t *)crew->busy);
    for (uint32_t i = 0; sleeps && i < crew->count; i++) {
        sleeps = host_mail_sleep(&crew->hands[i].worker.said);
    }
    (void)(sleeps ? uv_idle_stop(&crew->idle) : uv_idle_start(&crew->idle, on_idle));
}

/* ---- life ----------------------------------------------------------------------------------------------- */

/* The other half is for the disk's threads and the kernel. */
uint32_t host_crew_auto(uint32_t processor_count)
{
    return processor_count <= 3 ? 1 : (uint32_t)least(processor_count / 2 + 1, HOST_CREW_AUTO_MAX);
}

static void start_hands(struct host_crew *crew, uint32_t wanted, uint64_t most)
{
    int code = host_bell_open(&crew->bell, crew->net->loop);
    if (code == 0) crew->hands = mem_zero(wanted * sizeof *crew->hands);
    while (code == 0 && crew->count < wanted) {
        struct host_worker *worker = &crew->hands[crew->count].worker;
        code = crew->count < most ? host_worker_start(worker, &crew->bell, HOST_TURN_SIZE / wanted)
                                  : UV_EMFILE;
        if (code == 0) crew->count++;
    }
    if (code == 0) return;
    host_log_printf(2, "threads_capped",
                    "io-threads is %u instead of %u: %s (raise the limits of processes and of open "
                    "files, or lower io-threads)",
                    crew->count + 1, wanted + 1, uv_strerror(code));
}

void host_crew_start(struct host_crew *crew, struct host_net *net, const uv_idle_t *busy,
                     uint64_t file_limit)
{
    uint32_t threads = (uint32_t)net->config->io_threads;
    *crew = (struct host_crew){.net = net, .local = net->net, .busy = busy};
    const uint64_t most = file_limit / HOST_CREW_FILES_EACH;
    list_init(&crew->coming);
    list_init(&crew->handed);
    if (threads == 0) {
        threads = host_crew_auto(host_share_processors());
        threads = (uint32_t)least(threads, most + 1);
        crew->keep_count = HOST_CREW_KEPT_MAX;
    }
    if (threads > 1) start_hands(crew, threads - 1, most);
    net->config->io_threads = crew->count + 1;
    if (crew->count == 0) return;
    net->crew = crew;
    net->net.client_send = crew_send;
    net->net.client_pause = crew_pause;
    net->net.client_file = crew_file;
    CHECK(uv_idle_init(net->loop, &crew->idle) == 0);
}

void host_crew_stop(struct host_crew *crew)
{
    if (crew->hands == NULL) return;
    LIST_EACH(struct host_connection, connection, &crew->handed, remote.all) {
        host_connection_drop(connection);
        forget(crew, connection);
    }
    for (uint32_t i = 0; i < crew->count; i++) host_worker_stop(&crew->hands[i].worker);
    mem_free(crew->hands);
    crew->hands = NULL;
    host_bell_close(&crew->bell);
    if (crew->count == 0) return;
    uv_close((uv_handle_t *)&crew->idle, NULL);
    crew->count = 0;
}
