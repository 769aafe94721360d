/*
 * cmd_drill.h
 *	  What the parts of pg_quorum drill share: what was asked for, and what came out of each round.
 */
#ifndef PGQ_CMD_DRILL_H
#define PGQ_CMD_DRILL_H

#include "bin/host/local.h"
#include "bin/cluster/survey.h"

/* All that a drill leaves in a database while it runs. */
#define DRILL_SCHEMA	"quorum_drill"

#define DRILL_RATE		200		/* rows a second */
#define DRILL_ROUNDS_MAX 100	/* of each fault */

typedef enum DrillFault
{
	DRILL_SWITCHOVER,
	DRILL_KILL,
	DRILL_FREEZE
} DrillFault;

#define DRILL_FAULTS	3

/* The words of --fault, which are those of quorum.drill(). */
extern const char *const drill_fault_names[DRILL_FAULTS];

/* ---- the client that writes: cmd_drill_writer.c ------------------------------------------- */

/* boottime_us(), of which times are subtracted here. */
extern int64 drill_now_us(void);

/* A server that ends says so, which is no business of whoever rehearses that. */
extern void drill_ignore_notice(void *arg, const char *message);

/* One row that was acknowledged; times are those of drill_now_us(). */
typedef struct DrillAck
{
	int64		at;
	int64		id;
	int			member_index;			/* index into the survey's members */
} DrillAck;

#define DRILL_ACKS_MAX	120000	/* ten minutes; then nothing is written until the next round */

/* Shared with the process that writes, which adds to it. */
typedef struct DrillLog
{
	int			count;			/* of acks; read with drill_log_count() */
	bool		stop;			/* set by who reads */
	int			unknown;		/* sent, and no answer */
	int			refused;
	int64		next_id;
	DrillAck	acks[DRILL_ACKS_MAX];
} DrillLog;

typedef struct DrillWriter
{
	pid_t		pid;			/* 0 = none */
	DrillLog   *log;
} DrillWriter;

extern void drill_writer_start(DrillWriter *writer, const Survey *survey, int64 first_id);
extern void drill_writer_stop(DrillWriter *writer);
extern void drill_log_free(DrillWriter *writer);
extern int	drill_log_count(const DrillLog *log);

/* ---- the server that was hit: cmd_drill_victim.c -------------------------------------------- */

typedef struct DrillVictim
{
	const char *name;
	const char *address;		/* for people */
	bool		down;			/* it was killed, and has to be started */
	bool		operator_warned;			/* who has to do it */
	int64		fault_at;			/* boottime_us() */
	LocalServer server;			/* directory: NULL = it is not on this host, or not ours to start */
	char	   *unit;			/* of systemd; NULL = none */
	bool		unit_restarts;	/* by itself */
	bool		supervised;		/* its postmaster had a parent that may start another */
	pid_t		postmaster;
	int			shmid;		/* its System V shared memory */
} DrillVictim;

/* Before it is hit: who could start it again. */
extern void drill_victim_inspect(DrillVictim *victim, const Member *leader);

/*
 * Called again and again while it is away: starts it, or says who has to.  heard: by the others,
 * to whom somebody speaks for it while it is rewound.
 */
extern void drill_victim_try_restart(DrillVictim *victim, bool reachable_by_peers);

/* ---- one round: cmd_drill_round.c --------------------------------------------------------- */

/* A part of the time without an acknowledged write. */
typedef struct DrillPhase
{
	const char *name;
	int64		duration_us;			/* microseconds */
} DrillPhase;

#define DRILL_PHASES_MAX 5

typedef struct DrillRound
{
	DrillFault	fault;
	char	   *old_leader;			/* leader that was hit */
	char	   *new_leader;			/* who took over */
	int64		at;				/* microseconds since 1970 */
	int64		gap_us;			/* microseconds without an acknowledged write, in the change */
	int64		later_gap_us;			/* the longest time without one after that */
	int64		recovery_us;			/* from the fault until the old leader was whole again */
	int64		rows;			/* acknowledged */
	int64		unknown;
	int64		lost;			/* acknowledged, and not there */
	DrillPhase	phases[DRILL_PHASES_MAX];
	int			phase_count;
	DrillAck   *plotted_acks;			/* acks around the gap; times since its begin */
	int			plotted_count;
} DrillRound;

typedef struct Drill
{
	const Survey *initial_survey;		/* the cluster as it was at the start */
	int			wait_seconds;	/* for a member to be back */
	DrillWriter writer;
	DrillVictim victim;
	int64		next_id;
	int64		table_rows;		/* rows in the table at the end of the last round */
} Drill;

/* False: it was interrupted, or failed with a message. */
extern bool drill_run_round(Drill *drill, DrillFault fault, DrillRound *round);

/* Waits until every member is whole, and starts the one that was killed. */
extern bool drill_wait_until_healthy(Drill *drill);

/* ---- the report: cmd_drill_report.c -------------------------------------------------------- */

typedef struct DrillReport
{
	const Survey *initial_survey;
	const DrillRound *rounds;
	int			count;
	bool		passed;
	const char *summary;
	const char *role;			/* that asked for it */
	const char *database;		/* where it wrote */
	int64		started_at;		/* microseconds since 1970 */
	int64		ended_at;
} DrillReport;

/* Times for people: 83 ms, 2.1 s, 3 min. */
extern char *drill_format_duration(int64 us);

/* The whole page, as text. */
extern char *drill_render_html_report(const DrillReport *report);

#endif							/* PGQ_CMD_DRILL_H */
