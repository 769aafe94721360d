/*
 * spare_login.h
 *	  Replication connections that a voter opens before it needs them (rule P12).
 */
#ifndef PGQ_SPARE_LOGIN_H
#define PGQ_SPARE_LOGIN_H

#include "postgres.h"

#include "replication/walreceiver.h"

#include "core/quorum_types.h"

/* What a promoted server has sent on a spare login, in place of the replies to two commands. */
typedef struct PgqPromotionNews
{
	TimeLineID	tli;			/* 0 if the server has sent nothing */
	char	   *system_identifier;	/* palloc'd; NULL if there is none */
	char	   *history;		/* palloc'd history file of "tli"; NULL if there is none */
} PgqPromotionNews;

/* ---- spare_login.c, in the walreceiver ---- */

extern void pgq_spare_login_keep(void);
extern bool pgq_spare_login_prepare_for_election(void);
extern WalReceiverConn *pgq_spare_login_take(const QuorumMember *leader, QuorumTerm term,
											 PgqPromotionNews *news);
extern void pgq_spare_login_close_all(void);

/* ---- spare_walsender.c ---- */

extern void pgq_spare_walsender_install(void);
extern void pgq_spare_walsender_make_room(void);

#endif							/* PGQ_SPARE_LOGIN_H */
