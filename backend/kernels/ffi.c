//go:build cgo && linux && (amd64 || arm64)

// The kernels as custom calls of XLA. The structs are the first fields of those in XLA's foreign function interface
// and PJRT's extension for it, which keep their places in later versions:
// https://github.com/openxla/xla/blob/main/xla/ffi/api/c_api.h
// https://github.com/openxla/xla/blob/main/xla/pjrt/c/pjrt_c_api_ffi_extension.h
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "kernels.h"

typedef struct extension {
	size_t size;
	int type;
	struct extension *next;
} extension;

typedef struct {
	size_t size;
	void *extensions;
	int major, minor;
} version;

typedef struct {
	size_t size;
	void *extensions;
	version version;
	void *internal;
	void *(*functions[])(void *);
} ffi;

typedef struct {
	size_t size;
	void *extensions;
	int dtype;
	float *data;
} buffer;

typedef struct {
	size_t size;
	void *extensions;
	int64_t count;
	void *types;
	buffer **items;
} buffers;

typedef struct {
	int dtype;
	size_t count;
	int64_t *data;
} array;

typedef struct {
	size_t size;
	void *extensions;
	int64_t count;
	void *types, *names;
	array **items;
} attributes;

typedef struct {
	size_t size;
	extension *extensions;
	ffi *api;
	void *context;
	int stage;
	buffers args, results;
	attributes attributes;
} frame;

enum { METADATA_EXTENSION = 1, FFI_EXTENSION = 5 };               // types of extensions
enum { CREATE_ERROR = 0, POOL_SCHEDULE = 11, POOL_THREADS = 12 }; // indices into ffi.functions
enum { RESOURCE_EXHAUSTED = 8 };                                  // an error code
enum { WORTH_SHARING = 1 << 22, PIECES_PER_THREAD = 3, PIECE_COLUMNS = 64 };

static const kernels *_Atomic chosen;
static pthread_key_t scratch_key;
static atomic_long running; // number of batches being computed

// scratch returns this thread's scratch memory for matmuls, or NULL if it cannot be allocated.
static float *scratch(void) {
	if (!pthread_getspecific(scratch_key)) {
		pthread_setspecific(scratch_key, aligned_alloc(64, SCRATCH * sizeof(float)));
	}
	return pthread_getspecific(scratch_key);
}

// work is a batch of matmuls. Each is cut into pieces of width columns, which any thread may take.
typedef struct {
	product p;
	long batch, cuts, width;
	atomic_long next, done, users;
} work;

// take_pieces computes pieces until none is left. A thread without scratch memory takes none.
static void take_pieces(work *w, float *memory) {
	if (!memory) {
		return;
	}

	for (long i = w->next++; i < w->batch * w->cuts; i = w->next++) {
		const long b = i / w->cuts;
		product p = w->p;
		p.a += b * p.m * p.k;
		p.b += b * p.k * p.n;
		p.c += b * p.m * p.n;

		const long from = i % w->cuts * w->width;
		const long to = from + w->width;
		atomic_load(&chosen)->multiply(&p, from, to < p.n ? to : p.n, memory);
		w->done++;
	}
}

// leave frees the work after its last user. The caller cannot free it, because a helper may start after all pieces are done.
static void leave(work *w) {
	if (--w->users == 0) {
		free(w);
	}
}

// help runs on a thread of XLA's pool.
static void help(void *w) {
	take_pieces(w, scratch());
	leave(w);
}

// threads_for returns how many threads should do the work: this batch's share of the pool, if the work is
// large. Reading the weights costs as much as multiplying 16 more rows.
static long threads_for(const frame *f, const work *w) {
	int64_t pool = 1;
	struct {
		size_t size;
		void *extensions, *context;
		int64_t *threads;
	} ask = {sizeof ask, NULL, f->context, &pool};
	if (w->batch * (w->p.m + 16) * w->p.n * w->p.k >= WORTH_SHARING) {
		f->api->functions[POOL_THREADS](&ask);
	}

	long batches = running;
	return batches > 1 ? pool / batches : pool;
}

// share does the work together with threads of XLA's pool.
static void share(const frame *f, work *w, long threads) {
	long cuts = (PIECES_PER_THREAD * threads + w->batch - 1) / w->batch;
	w->width = (w->p.n + cuts * PIECE_COLUMNS - 1) / (cuts * PIECE_COLUMNS) * PIECE_COLUMNS;
	w->cuts = (w->p.n + w->width - 1) / w->width;
	w->users = 1;

	struct {
		size_t size;
		void *extensions, *context;
		void (*run)(void *);
		void *data;
	} task = {sizeof task, NULL, f->context, help, w};
	for (long i = 1; i < threads && i < w->batch * w->cuts; i++) {
		w->users++;
		if (f->api->functions[POOL_SCHEDULE](&task)) {
			leave(w);
		}
	}

	take_pieces(w, scratch());
	while (w->done < w->batch * w->cuts) {
		sched_yield();
	}
	leave(w);
}

// tell_version returns 1 if it has answered XLA's query for a handler's metadata, and 0 if this is a normal call.
static int tell_version(const frame *f) {
	if (!f->extensions || f->extensions->type != METADATA_EXTENSION) {
		return 0;
	}

	struct {
		extension e;
		struct {
			size_t size;
			version version;
			uint32_t traits;
		} *metadata;
	} *ask = (void *)f->extensions;
	ask->metadata->version = (version){sizeof(version), NULL, 0, 1};
	ask->metadata->traits = 0;
	return 1;
}

static void *out_of_memory(const frame *f) {
	struct {
		size_t size;
		void *extensions;
		const char *message;
		int code;
	} e = {sizeof e, NULL, "out of memory for a matrix product", RESOURCE_EXHAUSTED};
	return f->api->functions[CREATE_ERROR](&e);
}

// The handlers return an error, or NULL. kernels.go says what their attribute holds.

static void *handle_product(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}
	if (!scratch()) {
		return out_of_memory(f);
	}

	const int64_t *d = f->attributes.items[0]->data;
	product p = {
		.a = f->args.items[0]->data,
		.b = f->args.items[1]->data,
		.c = f->results.items[0]->data,
		.m = d[1],
		.n = d[2],
		.k = d[3],
		.am = d[4],
		.ak = d[5],
		.bk = d[6],
		.bn = d[7],
	};
	work alone = {.p = p, .batch = d[0], .cuts = 1, .width = p.n};

	long threads = threads_for(f, &alone);
	work *shared = threads > 1 ? malloc(sizeof alone) : NULL;
	if (shared) {
		*shared = alone;
		share(f, shared, threads);
	} else {
		take_pieces(&alone, scratch());
	}
	return NULL;
}

static void *handle_sum(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}
	const int64_t *d = f->attributes.items[0]->data;
	sum s = {.x = f->args.items[0]->data, .y = f->results.items[0]->data, .outer = d[0], .k = d[1], .inner = d[2]};
	atomic_load(&chosen)->add_up(&s);
	return NULL;
}

static void *handle_expansion(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}
	buffer **in = f->args.items;
	expansion e = {
		.codes = (void *)in[0]->data,
		.scales = in[1]->data,
		.levels = in[2]->data,
		.y = f->results.items[0]->data,
		.blocks = f->attributes.items[0]->data[0],
	};
	atomic_load(&chosen)->expand(&e);
	return NULL;
}

// register_handler returns 1 if the plugin accepts the handler.
static int register_handler(extension *e, const char *name, void *handler) {
	struct {
		size_t size;
		const char *name;
		size_t name_size;
		void *handler;
		const char *platform;
		size_t platform_size;
		int traits;
	} args = {sizeof args, name, strlen(name), handler, "Host", 4};

	struct {
		extension e;
		void *register_type, *add_data;
		void *(*register_handler)(void *);
	} *functions = (void *)e;
	return functions->register_handler(&args) == NULL;
}

void carillon_use(const kernels *k) {
	chosen = k;
}

void carillon_count(long change) {
	running += change;
}

int carillon_register(void *pjrt_api) {
	extension *e = ((extension **)pjrt_api)[1];
	while (e && e->type != FFI_EXTENSION) {
		e = e->next;
	}
	if (!e || pthread_key_create(&scratch_key, free) != 0) {
		return 0;
	}

	return register_handler(e, "carillon_product", handle_product) && register_handler(e, "carillon_sum", handle_sum) &&
		   register_handler(e, "carillon_expansion", handle_expansion);
}
