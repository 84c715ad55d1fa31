// These structs are the first fields of those in XLA's foreign function interface and PJRT's extension for it, which keep their places
// in later versions:
// https://github.com/openxla/xla/blob/main/xla/ffi/api/c_api.h
// https://github.com/openxla/xla/blob/main/xla/pjrt/c/pjrt_c_api_ffi_extension.h
#pragma once

#include <stddef.h>
#include <stdint.h>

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
