//go:build cgo && linux && (amd64 || arm64)

// The kernels as custom calls of XLA.
#include <stdatomic.h>
#include <stdint.h>
#include <string.h>

#include "kernels.h"
#include "pool.h"

enum { PIECES_PER_THREAD = 3, PIECE_COLUMNS = 64 };
enum { BLOCK = 64, STRIP = 2 * BLOCK }; // values that share a scale, and columns of 4-bit weights that are expanded at a time

static_assert(PIECE_COLUMNS % PACKED_COLUMNS == 0);

static const kernels *_Atomic chosen;

// matmuls is a batch of matmuls. Each is cut into pieces of width columns, which any thread may take.
typedef struct {
	column_kernel *kernel;
	product p;
	long batch, cuts, width;
	const int32_t *ends; // in a grouped matmul, group i has the rows from ends[i-1] to ends[i]; otherwise NULL
	int sums_rows;       // whether those rows are the terms of the sums, as in a weight's gradient
	expansion quantized; // if it has codes, they replace p.b
} matmuls;

// product_of returns matmul i of the batch.
static product product_of(const matmuls *w, long i) {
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
static void compute_piece(const void *task, long piece, float *memory) {
	const matmuls *w = task;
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

// set_groups makes w a grouped matmul, and clears the results that no group may write.
static void set_groups(matmuls *w, const buffers *args, int sums_rows) {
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

// matmuls_of returns the matmuls of a call whose attribute begins with their sizes. Its caller sets the operands.
static matmuls matmuls_of(const frame *f, column_kernel *kernel) {
	const int64_t *d = f->attributes.items[0]->data;
	const product p = {.c = f->results.items[0]->data, .m = d[1], .n = d[2], .k = d[3], .am = d[4], .ak = d[5], .bk = d[6], .bn = d[7]};
	return (matmuls){.kernel = kernel, .p = p, .batch = d[0], .cuts = 1, .width = p.n};
}

// run computes the matmuls, with other threads if some are idle. It returns an error, or NULL.
static void *run(const frame *f, matmuls *w) {
	// Reading the weights costs as much as multiplying 16 more rows.
	const long threads = carillon_threads_for(f, w->batch * (w->p.m + 16) * w->p.n * w->p.k);

	if (threads > 1) {
		const long busy = w->ends && !w->sums_rows && w->p.m < w->batch ? w->p.m : w->batch; // In generation, most groups are empty.
		const long cuts = (PIECES_PER_THREAD * threads + busy - 1) / busy;
		w->width = (w->p.n + cuts * PIECE_COLUMNS - 1) / (cuts * PIECE_COLUMNS) * PIECE_COLUMNS;
		w->cuts = (w->p.n + w->width - 1) / w->width;
	}

	const long scratch = SCRATCH + (w->quantized.codes ? STRIP * w->p.k : 0);
	return carillon_run(f, (work){.compute = compute_piece, .task = w, .pieces = w->batch * w->cuts, .scratch = scratch}, threads);
}

// attention_of returns the sizes and the first four operands of a call of attention.
static attention attention_of(const frame *f) {
	const int64_t *d = f->attributes.items[0]->data;
	buffer **in = f->args.items;

	return (attention){
		.rows = d[0],
		.heads = d[1],
		.key_heads = d[2],
		.queries = d[3],
		.keys = d[4],
		.width = d[5],
		.window = d[6],
		.q = in[0]->data,
		.k = in[1]->data,
		.v = in[2]->data,
		.visibility = (void *)in[3]->data,
	};
}

// run_attention computes the given number of pieces of each head. It returns an error, or NULL.
static void *run_attention(const frame *f, const attention *a, work of_head) {
	work w = of_head;
	w.task = a;
	w.pieces *= a->rows * a->heads;
	return carillon_run(f, w, carillon_threads_for(f, a->rows * a->heads * a->queries * a->keys * a->width));
}

static void compute_attention(const void *task, long piece, float *scratch) {
	atomic_load(&chosen)->attend(task, piece, scratch);
}

static void compute_attention_gradient(const void *task, long piece, float *scratch) {
	atomic_load(&chosen)->attend_backward(task, piece, scratch);
}

// The handlers return an error, or NULL. kernels.go says what their attribute holds.

static void *handle_product(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	matmuls w = matmuls_of(f, atomic_load(&chosen)->multiply);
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

	matmuls w = matmuls_of(f, atomic_load(&chosen)->pack_integers);
	w.p.a = w.p.b = f->args.items[0]->data;
	w.p.depth = f->attributes.items[0]->data[8];
	return run(f, &w);
}

static void *handle_integer_product(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	matmuls w = matmuls_of(f, atomic_load(&chosen)->multiply_integers);
	w.p.a = f->args.items[0]->data;
	w.p.b = f->args.items[1]->data;
	w.p.depth = f->attributes.items[0]->data[8];
	return run(f, &w);
}

static void *handle_attention(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	attention a = attention_of(f);
	a.y = f->results.items[0]->data;
	a.statistics = f->results.items[1]->data;

	const long blocks = (a.queries + QUERIES - 1) / QUERIES;
	return run_attention(f, &a, (work){.compute = compute_attention, .pieces = blocks, .scratch = (2 * a.width + a.keys) * QUERIES});
}

static void *handle_attention_gradient(const frame *f) {
	if (tell_version(f)) {
		return NULL;
	}

	attention a = attention_of(f);
	a.y = f->args.items[4]->data;
	a.statistics = f->args.items[5]->data;
	a.dy = f->args.items[6]->data;
	a.dq = f->results.items[0]->data;
	a.dk = f->results.items[1]->data;
	a.dv = f->results.items[2]->data;

	const long scratch = (6 * a.width + 2 * RUN_KEYS) * QUERIES;
	return run_attention(f, &a, (work){.compute = compute_attention_gradient, .pieces = 1, .scratch = scratch});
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

int carillon_register(void *pjrt_api) {
	extension *e = ((extension **)pjrt_api)[1];
	while (e && e->type != FFI_EXTENSION) {
		e = e->next;
	}
	if (!e || !carillon_prepare_pool()) {
		return 0;
	}

	return register_handler(e, "carillon_product", handle_product) && register_handler(e, "carillon_sum", handle_sum) &&
		   register_handler(e, "carillon_expansion", handle_expansion) && register_handler(e, "carillon_packing", handle_packing) &&
		   register_handler(e, "carillon_integer_product", handle_integer_product) &&
		   register_handler(e, "carillon_attention", handle_attention) &&
		   register_handler(e, "carillon_attention_gradient", handle_attention_gradient);
}
