/* helper_login.h - recognizes the sessions of the node's helper process (node/server/host/host_helper.h). They are the
 * only clients that act as the system user. */
#ifndef KV_ACL_HELPER_LOGIN_H
#define KV_ACL_HELPER_LOGIN_H

#include "node/acl/login.h"
#include "node/session/session.h"

static inline bool login_is_helper(const struct session *session)
{
    return session->kind == SESSION_CLIENT && session->login != NULL &&
           session->login->way == LOGIN_SYSTEM;
}

#endif
