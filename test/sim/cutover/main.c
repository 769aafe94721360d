/*
 * main.c
 *	  quorum_cutover: run the cutover simulation with many seeds, and report the first failure.
 *
 *	quorum_cutover --seeds N [--base S] [--jobs 2] [--keep-going 1] [--break NAME]
 *	quorum_cutover --seed S [--log notes|full] [--break NAME]
 *
 * Exit status: 0 success, 1 usage error, 2 liveness violation, 3 safety violation, 127 assertion
 * failure.
 */
#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "cutover.h"
#include "seeds.h"

typedef struct Arguments
{
	long		seeds;			/* number of seeds; 0 = run only "base", with a trace */
	uint64_t	base;
	long		jobs;
	bool		log;
	bool		log_full;
	bool		keep_going;
	CutoverBreak	broken;
} Arguments;

/* Counters in memory that all parallel jobs share. */
typedef struct Progress
{
	const Arguments *arguments;
	Cutover	   *cutover;		/* each job has its own copy */
	atomic_long commands;
	atomic_long finished;
	atomic_long changes;
	atomic_long rows;
} Progress;

static const char *const breaks[CUTOVER_BREAK_KINDS] = {"none", "held", "drain", "position", "join", "lock"};

static void
usage(void)
{
	fprintf(stderr,
			"usage: quorum_cutover --seeds N [--base S] [--jobs 2] [--keep-going 1] [--break NAME]\n"
			"       quorum_cutover --seed S [--log notes|full] [--break NAME]\n"
			"       --break takes a protection of the server's side out:");
	for (int i = 1; i < CUTOVER_BREAK_KINDS; i++)
		fprintf(stderr, " %s", breaks[i]);
	fprintf(stderr, "\n");
	exit(SIM_USAGE);
}

static uint64_t
number(const char *text)
{
	char	   *end;
	uint64_t	value = strtoull(text, &end, 0);

	if (*text == '\0' || *end != '\0')
		usage();
	return value;
}

static CutoverBreak
break_named(const char *name)
{
	for (int i = 0; i < CUTOVER_BREAK_KINDS; i++)
	{
		if (strcmp(name, breaks[i]) == 0)
			return (CutoverBreak) i;
	}
	usage();
	return CUTOVER_BREAK_NONE;
}

static void
parse(int argc, char **argv, Arguments *arguments)
{
	*arguments = (Arguments) {.base = (uint64_t) time(NULL) << 20,.jobs = 2};
	if (argc < 3 || argc % 2 == 0)
		usage();
	for (int i = 1; i < argc; i += 2)
	{
		const char *value = argv[i + 1];

		if (strcmp(argv[i], "--seeds") == 0)
			arguments->seeds = (long) number(value);
		else if (strcmp(argv[i], "--seed") == 0 || strcmp(argv[i], "--base") == 0)
			arguments->base = number(value);
		else if (strcmp(argv[i], "--jobs") == 0)
			arguments->jobs = (long) number(value);
		else if (strcmp(argv[i], "--break") == 0)
			arguments->broken = break_named(value);
		else if (strcmp(argv[i], "--keep-going") == 0)
			arguments->keep_going = number(value) != 0;
		else if (strcmp(argv[i], "--log") == 0)
		{
			arguments->log = true;
			arguments->log_full = strcmp(value, "full") == 0;
		}
		else
			usage();
	}
	if (arguments->seeds < 0 || arguments->jobs < 1 || arguments->jobs > JOBS_MAX)
		usage();
}

/* ---- Running one seed with a trace -------------------------------------- */

/* Stream cookie that prefixes a cluster's trace lines with its letter, for the combined trace. */
typedef struct Teller
{
	Cutover	   *cutover;
	char		letter;
} Teller;

static ssize_t
tell_line(void *cookie, const char *text, size_t size)
{
	const Teller *teller = cookie;
	Cutover	   *cutover = teller->cutover;
	char	   *line = cutover->lines[cutover->line_count++ % CUTOVER_LINES];

	(void) snprintf(line, sizeof(cutover->lines[0]), "%c %.*s", teller->letter, (int) size, text);
	if (cutover->log_to != NULL)
		fputs(line, cutover->log_to);
	return (ssize_t) size;
}

static SimVerdict
tell_seed(const Arguments *arguments, uint64_t seed)
{
	static const char *const names[] = {[SIM_LIVENESS] = "LIVENESS",[SIM_SAFETY] = "SAFETY"};
	Cutover	   *cutover = cutover_create();
	Teller		tellers[2] = {{cutover, 'A'}, {cutover, 'B'}};
	SimVerdict	verdict;

	cutover->log_to = arguments->log ? stdout : NULL;
	for (int i = 0; i < 2; i++)
	{
		Sim		   *sim = cutover->sides[i].sim;

		sim->log_to = fopencookie(&tellers[i], "w", (cookie_io_functions_t) {.write = tell_line});
		if (sim->log_to == NULL)
			abort();
		(void) setvbuf(sim->log_to, NULL, _IOLBF, BUFSIZ);
		sim->log_full = arguments->log_full;
	}
	verdict = cutover_run(cutover, seed, arguments->broken);
	if (verdict == SIM_OK)
	{
		printf("cutover: ok, %d rows, %d commands, %d finished, %d changes of direction\n",
			   cutover->told_count, cutover->commands, cutover->finished, cutover->changes);
		return verdict;
	}
	for (int i = cutover->line_count > CUTOVER_LINES ? cutover->line_count - CUTOVER_LINES : 0;
		 i < cutover->line_count && !arguments->log; i++)
		fputs(cutover->lines[i % CUTOVER_LINES], stdout);
	printf("[%9.3f] %s %s\n", (double) cutover->now / 1000.0,
		   verdict == SIM_CRASH ? "CRASH" : names[verdict], cutover_why(cutover));
	printf("repeat: make cutover SEED=0x%llx          exit %d\n", (unsigned long long) seed,
		   (int) verdict);
	return verdict;
}

/* ---- Running many seeds in parallel ------------------------------------- */

static bool
work(long index, void *arg)
{
	Progress   *progress = arg;
	Cutover	   *cutover = progress->cutover;
	uint64_t	seed = progress->arguments->base + (uint64_t) index;
	SimVerdict	verdict = cutover_run(cutover, seed, progress->arguments->broken);

	if (verdict != SIM_OK)
		printf("failed: seed=0x%llx %.150s\n", (unsigned long long) seed, cutover_why(cutover));
	atomic_fetch_add(&progress->commands, cutover->commands);
	atomic_fetch_add(&progress->finished, cutover->finished);
	atomic_fetch_add(&progress->changes, cutover->changes);
	atomic_fetch_add(&progress->rows, cutover->told_count);
	return verdict == SIM_OK;
}

static SimVerdict
run_seeds(const Arguments *arguments)
{
	Progress   *progress = seeds_share(sizeof(Progress));
	time_t		begun = time(NULL);
	SeedsResult result;

	progress->arguments = arguments;
	progress->cutover = cutover_create();
	progress->cutover->sides[0].sim->quiet = progress->cutover->sides[1].sim->quiet = true;
	result = seeds_run(arguments->seeds, (int) arguments->jobs, arguments->keep_going, work, progress);
	printf("cutover: seeds=%ld base=0x%llx seconds=%ld commands=%ld finished=%ld changes=%ld rows=%ld\n",
		   result.done, (unsigned long long) arguments->base,
		   (long) (time(NULL) - begun), atomic_load(&progress->commands),
		   atomic_load(&progress->finished), atomic_load(&progress->changes),
		   atomic_load(&progress->rows));
	fflush(stdout);
	if (result.first_failed == LONG_MAX)
		return SIM_OK;
	return tell_seed(arguments, arguments->base + (uint64_t) result.first_failed);
}

int
main(int argc, char **argv)
{
	Arguments	arguments;

	parse(argc, argv, &arguments);
	return arguments.seeds == 0 ? tell_seed(&arguments, arguments.base) : run_seeds(&arguments);
}
