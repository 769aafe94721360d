/*
 * cmd_drill.h
 *	  Declarations shared by the files of "pg_quorum drill".
 */
#ifndef PGQ_CMD_DRILL_H
#define PGQ_CMD_DRILL_H

#include "bin/host/local_server_control.h"
#include "bin/cluster/member_survey.h"

/* Schema of the drill's test table.  The drill creates nothing else, and drops it at the end. */
#define DRILL_SCHEMA	"quorum_drill"
#define DRILL_SCHEMA_COMMENT	"made by pg_quorum drill, which removes it"

#define DRILL_QUERY_TIMEOUT_MS	20000
#define DRILL_RATE			200	/* rows inserted per second, at most */
#define DRILL_ROUNDS_MAX	100	/* upper limit of --rounds */

typedef enum DrillFault
{
	DRILL_SWITCHOVER,
	DRILL_KILL,
	DRILL_FREEZE,
	DRILL_LOST_REPLY,
	DRILL_LOST_HOST
} DrillFault;

/* quorum.drill() causes the first faults.  The others need the relay of a sandbox. */
#define DRILL_FAULTS			3
#define DRILL_SANDBOX_FAULTS	5

/* Names of the faults, as accepted by --fault and by quorum.drill(). */
extern const char *const drill_fault_names[DRILL_SANDBOX_FAULTS];

#define DRILL_LIST_MAX	32

typedef struct DrillFaults
{
	DrillFault	list[DRILL_LIST_MAX];
	int			count;
	bool		needs_sandbox;	/* a fault needs the relay */
} DrillFaults;

/* What a passed drill does not prove. */
#define DRILL_CAVEAT \
	"These pauses are the cluster's. An application can wait longer, depending on its timeouts."

/* ---- cmd_drill.c ---- */

extern bool drill_option_set_faults(const Option *option, char *value);

/* ---- drill_in_sandbox.c ---- */

extern int	drill_in_sandbox_open(bool listens);
extern bool drill_in_sandbox_request(DrillFault fault, int wait_seconds);

/* ---- drill_prerequisites.c ---- */

extern bool drill_check_prerequisites(const Survey *survey, const DrillFault *faults,
									  int fault_count);

/* ---- drill_writer.c ---- */

extern int64 drill_now_us(void);

extern void drill_ignore_notice(void *arg, const char *message);

/* An INSERT whose commit was acknowledged.  "at" is a drill_now_us() timestamp. */
typedef struct DrillAck
{
	int64		at;
	int64		id;
	int			member_index;	/* member that acknowledged the commit, as an index into
								 * Survey.members */
} DrillAck;

#define DRILL_ACKS_MAX	120000	/* ten minutes of writes; the writer then stops for this round */

/* Results of the writer process, in memory shared with the main process. */
typedef struct DrillLog
{
	int			count;			/* entries in acks[]; read with drill_log_count() */
	bool		stop;			/* set by the main process to stop the writer */
	int			unknown;		/* INSERTs whose outcome is unknown */
	int			refused;		/* INSERTs that failed with an ERROR */
	char		error[256];		/* the last error of the initial leader; always terminated */
	int64		next_id;
	DrillAck	acks[DRILL_ACKS_MAX];
} DrillLog;

typedef struct DrillWriter
{
	pid_t		pid;			/* writer process, or 0 if not running */
	DrillLog   *log;
} DrillWriter;

extern void drill_writer_start(DrillWriter *writer, const Survey *survey, int64 first_id);
extern void drill_writer_stop(DrillWriter *writer);
extern void drill_log_free(DrillWriter *writer);
extern int	drill_log_count(const DrillLog *log);

/* ---- drill_restart_server.c ---- */

/* The leader into which a fault is injected, and how to restart it. */
typedef struct DrillVictim
{
	const char *name;
	const char *address;		/* "host:port", for messages */
	bool		down;			/* it was killed and still needs to be started */
	bool		operator_warned;	/* we have asked the operator to start it */
	int64		fault_at;		/* drill_now_us() when the fault was injected */
	LocalServer server;			/* directory is NULL if the server is on another host or we lack
								 * permission to start it */
	char	   *unit;			/* systemd unit, or NULL */
	bool		unit_restarts;	/* systemd restarts the unit automatically */
	bool		supervised;		/* the postmaster's parent is not init, and so might be a supervisor
								 * that restarts it */
	pid_t		postmaster;
	int			shmid;			/* ID of its System V shared memory segment */
} DrillVictim;

extern void drill_victim_detect_restart_method(DrillVictim *victim, const Member *leader);

extern void drill_victim_try_restart(DrillVictim *victim, bool reachable_by_peers);

/* ---- drill_round.c ---- */

/* One phase of the write downtime in a failover, such as the election. */
typedef struct DrillPhase
{
	const char *name;
	int64		duration_us;
} DrillPhase;

#define DRILL_PHASES_MAX 5

/* Measurements of one round, that is, of one injected fault. */
typedef struct DrillRound
{
	DrillFault	fault;
	char	   *old_leader;		/* name of the leader that suffered the fault */
	char	   *new_leader;		/* name of the member that took over */
	int64		at;				/* time of the fault, in microseconds since 1970 */
	int64		gap_us;			/* time without an acknowledged write during the failover */
	int64		later_gap_us;	/* longest time between two writes after the failover */
	int64		recovery_us;	/* from the fault until all members were healthy again */
	int64		rows;			/* number of acknowledged rows */
	int64		lost;			/* acknowledged rows that are missing from the table */
	DrillPhase	phases[DRILL_PHASES_MAX];
	int			phase_count;
	DrillAck   *plotted_acks;	/* acknowledged INSERTs to draw in the report's chart; their times
								 * are relative to the start of the downtime */
	int			plotted_count;
} DrillRound;

typedef struct Drill
{
	const Survey *initial_survey;	/* the cluster at the start of the drill */
	int			wait_seconds;	/* time limit for the cluster to become healthy */
	bool		wait_expired;	/* that limit was reached, and is not granted again */
	DrillWriter writer;
	DrillVictim victim;
	int64		next_id;
	int64		table_rows;		/* rows in the table after the previous round */
} Drill;

extern bool drill_send_fault(PGconn *conn, DrillFault fault);
extern bool drill_fault_was_rejected(PGconn *conn);
extern bool drill_cluster_has_recovered(const Survey *survey, const char *old);

extern bool drill_inject_fault_and_measure(Drill *drill, DrillFault fault, DrillRound *round);

extern bool drill_restart_victim_and_await_health(Drill *drill);

/* ---- drill_html_report.c ---- */

typedef struct DrillReport
{
	const Survey *initial_survey;
	const DrillRound *rounds;
	int			count;
	bool		passed;
	const char *summary;
	int64		started_at;		/* microseconds since 1970 */
	int64		ended_at;
} DrillReport;

extern char *drill_format_duration(int64 us);

extern char *drill_render_html_report(const DrillReport *report);

#endif							/* PGQ_CMD_DRILL_H */
