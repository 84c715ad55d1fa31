//go:build cgo && linux && (amd64 || arm64)

package backend

// #cgo LDFLAGS: -ldl
// #include <dlfcn.h>
// #include <stdbool.h>
// #include <stdint.h>
// #include <stdlib.h>
// #include <string.h>
//
// // The part of PJRT's C API that this package uses. Fields and functions keep their places in
// // later versions: https://github.com/openxla/xla/blob/main/xla/pjrt/c/pjrt_c_api.h
// typedef struct { size_t size; void *extensions; struct { size_t size; void *extensions; int major, minor; } version;
// void *functions[]; } api;
// typedef struct { size_t size; void *extensions; char *code; size_t code_size; char *format; size_t format_size; } program;
// typedef struct { size_t size; void *extensions, *options; size_t options_size; void *get, *get_arg, *put, *put_arg,
// *client; } create_args;
// typedef struct { size_t size; void *extensions, *client; char *version; size_t version_size; } version_args;
// typedef struct { size_t size; void *extensions, *client, **devices; size_t count; } devices_args;
// typedef struct { size_t size; void *extensions, *client; program *program; char *options; size_t options_size; void
// *loaded; } compile_args;
// typedef struct { size_t size; void *extensions, *loaded, *executable; } get_executable_args;
// typedef struct { size_t size; void *extensions, *executable; char *bytes; size_t bytes_size; void *holder; void
// (*free_holder)(void *); } serialize_args;
// typedef struct { size_t size; void *extensions, *client; char *bytes; size_t bytes_size; void *loaded; char *options;
// size_t options_size; } load_args;
// typedef struct { size_t size; void *extensions, *object; } destroy_args;
// typedef struct { size_t size; void *extensions, *device, *description; } description_args;
// typedef struct { size_t size; void *extensions, *description; char *kind; size_t kind_size; } kind_args;
// typedef struct { int64_t value; bool is_set; } statistic;
// typedef struct { size_t size; void *extensions, *device; int64_t in_use; statistic before[3], limit, reserved[3],
// largest_free_block, pool, peak_pool; } memory_args;
// typedef struct { size_t size; void *extensions, *loaded, *options, *arguments; size_t devices, argument_count; void *outputs,
// *events, *device; } execute_args;
//
// static api *api_of(void *get) { return ((api *(*)(void))get)(); }
// static void *call(api *a, int function, void *args) { return ((void *(*)(void *))a->functions[function])(args); }
// static void free_holder(serialize_args *a) { a->free_holder(a->holder); }
//
// extern void *carillonCreate(void *args);
// extern void *carillonCompile(void *args);
// extern void *carillonDestroy(void *args);
// extern void *carillonExecute(void *args);
//
// // changed returns a copy of an API with Carillon's functions to create a client, and to compile,
// // free and run programs.
// static api *changed(api *a, int create, int compile, int destroy, int execute) {
//	api *copy = malloc(a->size);
//	memcpy(copy, a, a->size);
//	copy->functions[create] = carillonCreate;
//	copy->functions[compile] = carillonCompile;
//	copy->functions[destroy] = carillonDestroy;
//	if (execute >= 0) {
//		copy->functions[execute] = carillonExecute;
//	}
//	return copy;
// }
//
// // run_on_caller clears xla::PjRtCpuClient::asynchronous_, see runOnCaller.
// static void run_on_caller(void *client, size_t offset) { (*(char **)client)[offset] = 0; }
import "C"

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/go-xla/pjrt"

	"carillon/backend/kernels"
	"carillon/backend/offload"
)

// These are indices into the function table of PJRT's API.
const (
	errorDestroy         = 0
	clientCreate         = 10
	clientVersion        = 14
	clientDevices        = 16
	clientCompile        = 20
	descriptionKind      = 26
	deviceGetDescription = 29
	deviceMemoryStats    = 34
	executableDestroy    = 40
	executableSerialize  = 49
	loadedDestroy        = 50
	loadedGetExecutable  = 51
	loadedExecute        = 55
	deserializeAndLoad   = 56
)

// plugin is an open library with PJRT's API.
type plugin struct {
	api             *C.api
	name            string       // under which go-xla knows it
	registerKernels func() error // registers the functions of package kernels with XLA; only the first call has an effect
}

// plugins holds the open plugins of this process by path. It is guarded by openMu.
var plugins = map[string]*plugin{}

// openPlugin loads a plugin, and gives go-xla a copy of its API with hooks, because go-xla cannot cache compiled
// programs itself. The hooks redirect three calls to processRegistry: creating a client, compiling a program and
// freeing a program. If forDevice is set, running a program is redirected too.
func openPlugin(path string, forDevice bool) (*plugin, error) {
	if p, ok := plugins[path]; ok {
		return p, nil
	}

	name := C.CString(path)
	symbol := C.CString(pjrt.GetPJRTApiFunctionName)
	defer C.free(unsafe.Pointer(name))
	defer C.free(unsafe.Pointer(symbol))

	library := C.dlopen(name, C.RTLD_LAZY|C.RTLD_LOCAL)
	if library == nil {
		return nil, errors.New(C.GoString(C.dlerror()))
	}
	get := C.dlsym(library, symbol)
	if get == nil {
		return nil, fmt.Errorf("it has no %s", pjrt.GetPJRTApiFunctionName)
	}

	api := C.api_of(get)
	execute := C.int(-1) // A negative index means no hook.
	if forDevice {
		execute = loadedExecute
	}
	hooked := C.changed(api, clientCreate, clientCompile, loadedDestroy, execute)

	// go-xla guesses the kind of device from the name. It must not see the CPU's path, which may be under /home/nvidia.
	registered := path
	if !forDevice {
		registered = fmt.Sprint("/cpu/", len(plugins))
	}
	if err := pjrt.RegisterPreloadedPlugin(registered, uintptr(unsafe.Pointer(hooked))); err != nil {
		return nil, err
	}

	plugins[path] = &plugin{
		api:             api,
		name:            registered,
		registerKernels: sync.OnceValue(func() error { return kernels.Register(unsafe.Pointer(api)) }),
	}
	return plugins[path], nil
}

// create calls PJRT_Client_Create with args, which points to that function's C struct. failure is a PJRT_Error, or nil.
func (p *plugin) create(args unsafe.Pointer) (client, failure unsafe.Pointer) {
	failure = C.call(p.api, clientCreate, args)
	return (*C.create_args)(args).client, failure
}

// devices returns the handles of a client's devices, in the order in which go-xla numbers them.
func (p *plugin) devices(client unsafe.Pointer) []unsafe.Pointer {
	args := C.devices_args{client: client}
	if !call(p, clientDevices, &args) {
		return nil
	}
	return unsafe.Slice(args.devices, args.count)
}

// platformVersion returns the version of a client's platform, such as "cuda 13050", or "" if the plugin does not report it.
func (p *plugin) platformVersion(client unsafe.Pointer) string {
	args := C.version_args{client: client}
	if !call(p, clientVersion, &args) {
		return ""
	}
	return string(cBytes(args.version, args.version_size))
}

// runOnCaller makes a client of the CPU's plugin run each program on the thread that calls it.
//
// By default a client queues its programs for a thread of its own. Only one program runs at a time then, and the
// handover takes a quarter of a step with short texts. XLA has a switch for that (jax_cpu_enable_async_dispatch
// in JAX), but this plugin's C API lacks it. The plugin is pinned by its hash, so the switch can be set at a known
// offset in the client's memory. TestProgramsRunOnTheCallersThread_XLA fails if the offset is wrong.
func runOnCaller(client unsafe.Pointer, offset int) { C.run_on_caller(client, C.size_t(offset)) }

// compileRequest holds the arguments and the result of PJRT_Client_Compile.
type compileRequest C.compile_args

func (r *compileRequest) texts() (program, options []byte) {
	return cBytes(r.program.code, r.program.code_size), cBytes(r.options, r.options_size)
}

func (p *plugin) compile(r *compileRequest) unsafe.Pointer {
	return C.call(p.api, clientCompile, unsafe.Pointer(r))
}

// loadedIn returns the handle of the program that a call to PJRT_LoadedExecutable_Destroy is about to free.
func loadedIn(args unsafe.Pointer) unsafe.Pointer { return (*C.destroy_args)(args).object }

func (p *plugin) free(args unsafe.Pointer) unsafe.Pointer { return C.call(p.api, loadedDestroy, args) }

// executeRequest holds the arguments of PJRT_LoadedExecutable_Execute.
type executeRequest C.execute_args

// launch allocates a program's memory and starts the program. It does not wait for the result; go-xla does.
func (p *plugin) launch(r *executeRequest) unsafe.Pointer {
	return C.call(p.api, loadedExecute, unsafe.Pointer(r))
}

// load deserializes a compiled program, and stores its handle in r, as compile would. It reports whether it succeeded.
func (p *plugin) load(r *compileRequest, data []byte) bool {
	var pinned runtime.Pinner
	defer pinned.Unpin()
	pinned.Pin(unsafe.SliceData(data))

	args := C.load_args{
		client:     r.client,
		bytes:      (*C.char)(unsafe.Pointer(unsafe.SliceData(data))),
		bytes_size: C.size_t(len(data)),
	}
	ok := call(p, deserializeAndLoad, &args)
	r.loaded = args.loaded
	return ok
}

// serialize calls use with the bytes of a compiled program, which are valid only during that call. It does
// nothing if the plugin cannot serialize the program.
func (p *plugin) serialize(loaded unsafe.Pointer, use func([]byte)) {
	g := C.get_executable_args{loaded: loaded}
	if !call(p, loadedGetExecutable, &g) {
		return
	}
	defer call(p, executableDestroy, &C.destroy_args{object: g.executable})

	s := C.serialize_args{executable: g.executable}
	if call(p, executableSerialize, &s) {
		use(cBytes(s.bytes, s.bytes_size))
		C.free_holder(&s)
	}
}

// describe returns a device's model, such as "NVIDIA H100 80GB HBM3", and the bytes that XLA may allocate on it. They
// are "" and 0 if the plugin does not report them.
func (p *plugin) describe(device unsafe.Pointer) (model string, memory int64) {
	d := C.description_args{device: device}
	if call(p, deviceGetDescription, &d) {
		k := C.kind_args{description: d.description}
		if call(p, descriptionKind, &k) {
			model = string(cBytes(k.kind, k.kind_size))
		}
	}

	m := C.memory_args{device: device}
	ok := call(p, deviceMemoryStats, &m)
	if ok && bool(m.limit.is_set) {
		memory = int64(m.limit.value)
	}
	return model, memory
}

// allocator is XLA's allocator for a GPU. It implements offload.Allocator.
type allocator struct {
	plugin   *plugin
	device   unsafe.Pointer
	launched chan struct{}
}

func (a *allocator) Launched() <-chan struct{} { return a.launched }

// Address returns the device address of a buffer, or 0 if the plugin does not report it.
func (a *allocator) Address(b compute.Buffer) int64 {
	pointer, _ := (*field[*pjrt.Buffer](b, "pjrtBuffer")).UnsafePointer()
	return int64(uintptr(pointer))
}

// Stats returns the allocator's state. The pool may not have grown to its limit yet, and the room left for growth
// counts as a free block.
func (a *allocator) Stats() offload.AllocatorStats {
	m := C.memory_args{device: a.device}
	ok := call(a.plugin, deviceMemoryStats, &m)
	if !ok || !bool(m.largest_free_block.is_set && m.limit.is_set && m.pool.is_set) {
		return offload.Unlimited
	}

	return offload.AllocatorStats{
		InUse:        int64(m.in_use),
		Free:         int64(m.limit.value - m.in_use),
		LargestBlock: int64(max(m.largest_free_block.value, m.limit.value-m.pool.value)),
	}
}

// call calls a PJRT function, which writes its results into args, and reports whether it succeeded. Every PJRT
// argument struct begins with its own size, which call fills in.
func call[Args any](p *plugin, function C.int, args *Args) bool {
	*(*C.size_t)(unsafe.Pointer(args)) = C.size_t(unsafe.Sizeof(*args))
	failure := C.call(p.api, function, unsafe.Pointer(args))
	if failure != nil {
		C.call(p.api, errorDestroy, unsafe.Pointer(&C.destroy_args{size: C.sizeof_destroy_args, object: failure}))
	}
	return failure == nil
}

// cBytes returns a slice that points to C memory, without copying it.
func cBytes(p *C.char, size C.size_t) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(p)), int(size))
}
