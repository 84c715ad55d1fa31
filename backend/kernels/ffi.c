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
enum { BLOCK = 64, STRIP = 2 * BLOCK }; // values that share a scale, and columns of 4-bit weights that are expanded at a time

static_assert(PIECE_COLUMNS % PACKED_COLUMNS == 0);

static const kernels *_Atomic chosen;
static pthread_key_t scratch_key;
static atomic_long running; // number of batches being computed

// work is a batch of matmuls. Each is cut into pieces of width columns, which any thread may take.
typedef struct {
	column_kernel *kernel;
	product p;
	long batch, cuts, width;
	const int32_t *ends; // in a grouped matmul, group i has the rows from ends[i-1] to ends[i]; otherwise NULL
	int sums_rows;       // whether those rows are the terms of the sums, as in a weight's gradient
	expansion quantized; // if it has codes, they replace p.b
	atomic_long next, done, users;
} work;

// scratch returns this thread's scratch memory for the work, or NULL if it cannot be allocated.
static float *scratch(const work *w) {
	static _Thread_local long allocated;

	const long needed = SCRATCH + (w->quantized.codes ? STRIP * w->p.k : 0);
	if (allocated < needed) {
		free(pthread_getspecific(scratch_key));
		pthread_setspecific(scratch_key, aligned_alloc(64, needed * sizeof(float)));
		allocated = pthread_getspecific(scratch_key) ? needed : 0;
	}
	return pthread_getspecific(scratch_key);
}

// product_of returns matmul i of the batch.
static product product_of(const work *w, long i) {
	product p = w->p;
	long first = i * p.m, rows = p.m;
	if (w->ends) {
		first = i > 0 ? w->ends[i - 1] : 0;
		rows = w->ends[i] - first;
	}

	if (w->sums_rows) {
		p.a += first * p.m;
		p.b += first * p.n;
		p.c += i * p.m * p.n;
		p.k = rows;
	} else {
		p.a += first * p.k;
		p.b += w->quantized.codes ? 0 : i * p.k * p.n;
		p.c += first * p.n;
		p.m = rows;
	}
	return p;
}

// expand_range writes the values [from, from + count) of a quantized tensor to y. Both are multiples of BLOCK.
static void expand_range(expansion e, long from, long count, float *y) {
	e.codes += from / 2;
	e.scales += from / BLOCK;
	e.blocks = count / BLOCK;
	e.y = y;
	atomic_load(&chosen)->expand(&e);
}

// multiply_quantized computes columns [from, to) of p, whose b is matrix i of a quantized tensor. It expands one strip of columns at a
// time, which stays in the cache.
static void multiply_quantized(const product *p, expansion e, long i, long from, long to, float *memory) {
	const long start = i * p->k * p->n;
	float *values = memory + SCRATCH;

	for (; from < to; from += STRIP) {
		const long width = to - from < STRIP ? to - from : STRIP;
		product strip = *p;
		strip.b = values;
		strip.c += from;

		if (p->bk == 1) {
			expand_range(e, start + from * p->k, width * p->k, values);
		} else {
			strip.bk = width;
			for (long k = 0; k < p->k; k++) {
				expand_range(e, start + k * p->n + from, width, values + k * width);
			}
		}
		atomic_load(&chosen)->multiply(&strip, 0, width, memory);
	}
}

// compute_piece computes one piece. It does not read the weights of a group without rows.
static void compute_piece(const work *w, long piece, float *memory) {
	const product p = product_of(w, piece / w->cuts);
	if (p.m == 0 || p.k == 0) {
		return;
	}

	const long from = piece % w->cuts * w->width;
	const long to = from + w->width < p.n ? from + w->width : p.n;
	if (w->quantized.codes) {
		multiply_quantized(&p, w->quantized, piece / w->cuts, from, to, memory);
	} else {
		w->kernel(&p, from, to, memory);
	}
}

// take_pieces computes pieces until none is left. A thread without scratch memory takes none.
static void take_pieces(work *w) {
	float *memory = scratch(w);
	if (!memory) {
		return;
	}

	for (long i = w->next++; i < w->batch * w->cuts; i = w->next++) {
		compute_piece(w, i, memory);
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
	take_pieces(w);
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
	const long busy = w->ends && !w->sums_rows && w->p.m < w->batch ? w->p.m : w->batch; // In generation, most groups are empty.
	long cuts = (PIECES_PER_THREAD * threads + busy - 1) / busy;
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

	take_pieces(w);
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

// set_groups makes the work a grouped matmul, and clears the results that no group may write.
static void set_groups(work *w, const buffers *args, int sums_rows) {
	buffer **in = args->items;
	w->ends = (void *)in[args->count - 1]->data;
	w->sums_rows = sums_rows;
	if (args->count > 3) {
		w->quantized = (expansion){.codes = (void *)in[1]->data, .scales = in[2]->data, .levels = in[3]->data};
	}

	const long from = sums_rows ? 0 : w->ends[w->batch - 1];
	const long to = sums_rows ? w->batch * w->p.m : w->p.m;
	memset(w->p.c + from * w->p.n, 0, (to - from) * w->p.n * sizeof(float));
}

// work_of returns the work of a call whose attribute begins with the sizes of a matmul. Its caller sets the operands.
static work work_of(const frame *f, column_kernel *kernel) {
	const int64_t *d = f->attributes.items[0]->data;
	const product p = {.c = f->results.items[0]->data, .m = d[1], .n = d[2], .k = d[3], .am = d[4], .ak = d[5], .bk = d[6], .bn = d[7]};
	return (work){.kernel = kernel, .p = p, .batch = d[0], .cuts = 1, .width = p.n};
}

// run does the work, with other threads if some are idle. It returns an error, or NULL.
static void *run(const frame *f, work *alone) {
	if (!scratch(alone)) {
		return out_of_memory(f);
	}

	long threads = threads_for(f, alone);
	work *shared = threads > 1 ? malloc(sizeof *alone) : NULL;
	if (shared) {
		*shared = *alone;
		share(f, shared, threads);
	} else {
		take_pieces(alone);
	}
	return NULL;
}

// The handlers return an error, or NULL. kernels.go says what their attribute holds.

static void *handle_product(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	work w = work_of(f, atomic_load(&chosen)->multiply);
	w.p.a = f->args.items[0]->data;
	w.p.b = f->args.items[1]->data;
	if (f->args.count > 2) {
		set_groups(&w, &f->args, f->attributes.items[0]->data[8]);
	}
	return run(f, &w);
}

static void *handle_packing(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	work w = work_of(f, atomic_load(&chosen)->pack_integers);
	w.p.a = w.p.b = f->args.items[0]->data;
	w.p.depth = f->attributes.items[0]->data[8];
	return run(f, &w);
}

static void *handle_integer_product(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	work w = work_of(f, atomic_load(&chosen)->multiply_integers);
	w.p.a = f->args.items[0]->data;
	w.p.b = f->args.items[1]->data;
	w.p.depth = f->attributes.items[0]->data[8];
	return run(f, &w);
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
	if (!e) {
		return 0;
	}

	// A process may open a plugin under several paths. A new key would lose the scratch memory of its threads.
	static int has_key;
	if (!has_key && pthread_key_create(&scratch_key, free) != 0) {
		return 0;
	}
	has_key = 1;

	return register_handler(e, "carillon_product", handle_product) && register_handler(e, "carillon_sum", handle_sum) &&
		   register_handler(e, "carillon_expansion", handle_expansion) && register_handler(e, "carillon_packing", handle_packing) &&
		   register_handler(e, "carillon_integer_product", handle_integer_product);
}
