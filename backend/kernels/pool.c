//go:build cgo && linux && (amd64 || arm64)

#include "pool.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "kernels.h"

enum { WORTH_SHARING = 1 << 22 }; // multiplications

static pthread_key_t scratch_key;
static atomic_long running; // number of batches being computed

// progress is work that threads are taking pieces of.
typedef struct {
	work work;
	atomic_long next, done, users;
} progress;

bool carillon_prepare_pool(void) {
	// A process may open a plugin under several paths. A new key would lose the scratch memory of its threads.
	static bool has_key;
	has_key = has_key || pthread_key_create(&scratch_key, free) == 0;
	return has_key;
}

void carillon_count(long change) {
	running += change;
}

// scratch returns this thread's scratch memory, or NULL if it cannot be allocated.
static float *scratch(long floats) {
	static _Thread_local long allocated;

	if (allocated < floats) {
		free(pthread_getspecific(scratch_key));
		pthread_setspecific(scratch_key, aligned_alloc(64, floats * sizeof(float)));
		allocated = pthread_getspecific(scratch_key) ? floats : 0;
	}
	return pthread_getspecific(scratch_key);
}

// take_pieces computes pieces until none is left. A thread without scratch memory takes none.
static void take_pieces(progress *p) {
	float *memory = scratch(p->work.scratch);
	if (!memory) {
		return;
	}

	for (long i = p->next++; i < p->work.pieces; i = p->next++) {
		p->work.compute(p->work.task, i, memory);
		p->done++;
	}
}

// leave frees the progress after its last user. The caller cannot free it, because a helper may start after all pieces are done.
static void leave(progress *p) {
	if (--p->users == 0) {
		free(p);
	}
}

// help runs on a thread of XLA's pool.
static void help(void *p) {
	take_pieces(p);
	leave(p);
}

// The result is this batch's share of the pool, if the work is large.
long carillon_threads_for(const frame *f, long multiplications) {
	int64_t pool = 1;
	struct {
		size_t size;
		void *extensions, *context;
		int64_t *threads;
	} ask = {sizeof ask, NULL, f->context, &pool};
	if (multiplications >= WORTH_SHARING) {
		f->api->functions[POOL_THREADS](&ask);
	}

	const long batches = running;
	return batches > 1 ? pool / batches : pool;
}

// share does the work together with threads of XLA's pool, and frees p.
static void share(const frame *f, progress *p, long threads) {
	struct {
		size_t size;
		void *extensions, *context;
		void (*run)(void *);
		void *data;
	} task = {sizeof task, NULL, f->context, help, p};

	p->users = 1;
	for (long i = 1; i < threads && i < p->work.pieces; i++) {
		p->users++;
		if (f->api->functions[POOL_SCHEDULE](&task)) {
			p->users--;
		}
	}

	take_pieces(p);
	while (p->done < p->work.pieces) {
		sched_yield();
	}
	leave(p);
}

static void *out_of_memory(const frame *f) {
	struct {
		size_t size;
		void *extensions;
		const char *message;
		int code;
	} e = {sizeof e, NULL, "out of memory for a kernel's scratch", RESOURCE_EXHAUSTED};
	return f->api->functions[CREATE_ERROR](&e);
}

void *carillon_run(const frame *f, work w, long threads) {
	if (!scratch(w.scratch)) {
		return out_of_memory(f);
	}

	progress *shared = threads > 1 ? calloc(1, sizeof *shared) : NULL;
	if (shared) {
		shared->work = w;
		share(f, shared, threads);
	} else {
		take_pieces(&(progress){.work = w});
	}
	return NULL; // NOLINT(clang-analyzer-unix.Malloc): the last user frees it.
}
