// A kernel's work is cut into pieces, which idle threads of XLA's pool help to compute.
#pragma once

#include <stdbool.h>

#include "ffi.h"

// work is the pieces of a task. Any thread may compute any piece, with scratch memory of the given number of floats, aligned to 64 bytes.
typedef struct {
	void (*compute)(const void *task, long piece, float *scratch);
	const void *task;
	long pieces, scratch;
} work;

// carillon_prepare_pool must succeed before any work runs.
bool carillon_prepare_pool(void);

// carillon_threads_for returns how many threads should share work with the given number of multiplications.
long carillon_threads_for(const frame *f, long multiplications);

// carillon_run computes all pieces, on up to the given number of threads. It returns an error, or NULL.
void *carillon_run(const frame *f, work w, long threads);
