#include "node/server/host/host_loan.h"

#include "storage/base/mem.h"

struct host_loan *host_loan_create(struct host_tls *tls)
{
    if (tls == NULL) return NULL;
    struct host_loan *loan = mem_zero(sizeof *loan);
    atomic_init(&loan->ref_count, 2);
    loan->tls = tls;
    return loan;
}

void host_loan_release(struct host_loan *loan)
{
    if (loan == NULL || atomic_fetch_sub(&loan->ref_count, 1) > 1) return;
    host_tls_destroy(loan->tls);
    buf_close(&loan->records);
    mem_free(loan);
}
