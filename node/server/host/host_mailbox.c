#include "node/server/host/host_mailbox.h"

#include <unistd.h>

#include "node/server/host/host_loan.h"
#include "node/server/host/host_trust.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

void host_mailbox_init(struct host_mailbox *mailbox)
{
    *mailbox = (struct host_mailbox){.is_open = false};
    CHECK(uv_rwlock_init(&mailbox->lock) == 0);
}

void host_mailbox_destroy(struct host_mailbox *mailbox)
{
    CHECK(!mailbox->is_open);
    uv_rwlock_destroy(&mailbox->lock);
}

static void set_open(struct host_mailbox *mailbox, bool is_open)
{
    uv_rwlock_wrlock(&mailbox->lock);
    CHECK(mailbox->is_open != is_open);
    mailbox->is_open = is_open;
    uv_rwlock_wrunlock(&mailbox->lock);
}

int host_mailbox_open(struct host_mailbox *mailbox, uv_loop_t *loop)
{
    const int code = host_wakeup_open(&mailbox->wakeup, loop);
    if (code != 0) return code;
    host_io_queue_init(&mailbox->queue, &mailbox->wakeup);
    set_open(mailbox, true);
    return 0;
}

void host_mailbox_close(struct host_mailbox *mailbox)
{
    set_open(mailbox, false);
    host_io_queue_take(&mailbox->queue);
    for (struct host_io_message message; host_mailbox_read(mailbox, &message);)
        host_mailbox_drop(&message);
    host_io_queue_close(&mailbox->queue);
    host_wakeup_close(&mailbox->wakeup);
}

bool host_mailbox_send(struct host_mailbox *mailbox, struct host_io_message message)
{
    const bool is_socket = message.kind == HOST_MAIL_SOCKET;
    uv_rwlock_rdlock(&mailbox->lock);
    const bool is_accepted = mailbox->is_open &&
                             (!is_socket || mailbox->socket_count < HOST_MAILBOX_SOCKETS_MAX);
    if (is_accepted && is_socket) mailbox->socket_count++;
    if (is_accepted) host_io_queue_send(&mailbox->queue, message);
    uv_rwlock_rdunlock(&mailbox->lock);
    if (!is_accepted) host_mailbox_drop(&message);
    return is_accepted;
}

bool host_mailbox_read(struct host_mailbox *mailbox, struct host_io_message *message)
{
    if (!host_io_queue_read(&mailbox->queue, message)) return false;
    if (message->kind == HOST_MAIL_SOCKET) mailbox->socket_count--;
    return true;
}

void host_mailbox_drop(const struct host_io_message *message)
{
    if (message->kind == HOST_MAIL_SOCKET || message->kind == HOST_MAIL_CLIENT)
        (void)close((int)message->number);
    if (message->kind == HOST_MAIL_CLIENT) host_loan_release(message->about);
    if (message->kind != HOST_MAIL_TRUST) return;
    host_trust_close(message->about);
    mem_free(message->about);
}
