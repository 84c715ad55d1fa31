//go:build cgo && linux && (amd64 || arm64)

package backend

// #cgo LDFLAGS: -ldl
// #include <dlfcn.h>
// #include <stdlib.h>
// #include <string.h>
//
// // The part of PJRT's C API that this package uses. Fields and functions keep their places in
// // later versions: https://github.com/openxla/xla/blob/main/xla/pjrt/c/pjrt_c_api.h
// typedef struct { size_t size; void *extensions; struct { size_t size; void *extensions; int major, minor; } version; void *functions[]; } api;
// typedef struct { size_t size; void *extensions; char *code; size_t code_size; char *format; size_t format_size; } program;
// typedef struct { size_t size; void *extensions, *options; size_t options_size; void *get, *get_arg, *put, *put_arg, *client; } create_args;
// typedef struct { size_t size; void *extensions, *client; program *program; char *options; size_t options_size; void *loaded; } compile_args;
// typedef struct { size_t size; void *extensions, *loaded, *executable; } get_executable_args;
// typedef struct { size_t size; void *extensions, *executable; char *bytes; size_t bytes_size; void *holder; void (*free_holder)(void *); } serialize_args;
// typedef struct { size_t size; void *extensions, *client; char *bytes; size_t bytes_size; void *loaded; char *options; size_t options_size; } load_args;
// typedef struct { size_t size; void *extensions, *object; } destroy_args;
//
// static api *api_of(void *get) { return ((api *(*)(void))get)(); }
// static void *call(api *a, int function, void *args) { return ((void *(*)(void *))a->functions[function])(args); }
// static void free_holder(serialize_args *a) { a->free_holder(a->holder); }
//
// extern void *carillonCreate(void *args);
// extern void *carillonCompile(void *args);
// extern void *carillonDestroy(void *args);
//
// // changed returns a copy of an API with Carillon's functions to create a client, to compile, and
// // to free programs.
// static api *changed(api *a, int create, int compile, int destroy) {
//	api *copy = malloc(a->size);
//	memcpy(copy, a, a->size);
//	copy->functions[create] = carillonCreate;
//	copy->functions[compile] = carillonCompile;
//	copy->functions[destroy] = carillonDestroy;
//	return copy;
// }
//
// // run_on_caller clears xla::PjRtCpuClient::asynchronous_, see keeper.create.
// static void run_on_caller(void *client, size_t offset) { (*(char **)client)[offset] = 0; }
import "C"

import (
	"fmt"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/gomlx/go-xla/pjrt"

	"carillon/model/backend/kernels"
)

// Places of functions in PJRT's API.
const (
	errorDestroy        = 0
	clientCreate        = 10
	clientCompile       = 20
	executableDestroy   = 40
	executableSerialize = 49
	loadedDestroy       = 50
	loadedGetExecutable = 51
	deserializeAndLoad  = 56
)

// asynchronousOffset is the place of the field asynchronous_ in the pinned plugin's client, on amd64 and arm64.
const asynchronousOffset = 464

// keeper compiles programs for a plugin, and keeps them in a cache. Programs with the same text,
// such as a model's block programs, are compiled and in memory once.
type keeper struct {
	api    *C.api
	loaded atomic.Int64 // number of programs that came from the cache

	mu      sync.Mutex // guards the fields below
	next    programCache
	clients map[unsafe.Pointer]programCache // what a client compiles depends on when it was created
	shared  map[programID]unsafe.Pointer
	users   map[unsafe.Pointer]int // each shared program's reference count
	foreign []string               // see MachineDependent
}

// programID names a program in this process.
type programID struct {
	client unsafe.Pointer
	path   string // in the cache
}

// kept is the keeper of this process's CPU plugin. It is set once, under openMu.
var kept *keeper

// keepPrograms makes go-xla use a plugin with a function to compile that keeps what it
// has compiled, because go-xla itself cannot. The next client uses the given cache. The first call registers
// the kernels.
func keepPrograms(path string, cache programCache) error {
	if kept != nil {
		kept.mu.Lock()
		defer kept.mu.Unlock()
		kept.next = cache
		return nil
	}
	name, symbol := C.CString(path), C.CString(pjrt.GetPJRTApiFunctionName)
	defer C.free(unsafe.Pointer(name))
	defer C.free(unsafe.Pointer(symbol))
	library := C.dlopen(name, C.RTLD_LAZY|C.RTLD_LOCAL)
	if library == nil {
		return fmt.Errorf("open %s: %s", path, C.GoString(C.dlerror()))
	}
	get := C.dlsym(library, symbol)
	if get == nil {
		return fmt.Errorf("%s has no %s", path, pjrt.GetPJRTApiFunctionName)
	}
	api := C.api_of(get)
	if err := kernels.Register(unsafe.Pointer(api)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	kept = &keeper{api: api, next: cache, clients: map[unsafe.Pointer]programCache{}, shared: map[programID]unsafe.Pointer{}, users: map[unsafe.Pointer]int{}}
	return pjrt.RegisterPreloadedPlugin(path, uintptr(unsafe.Pointer(C.changed(api, clientCreate, clientCompile, loadedDestroy))))
}

// create creates a client that runs each program on the thread that calls it. It returns PJRT's error, or nil.
//
// By default a client queues its programs for a thread of its own. So one runs at a time, and handing over takes
// a quarter of a step with short texts. XLA has a switch for that (in JAX: jax_cpu_enable_async_dispatch), but this
// plugin's C API lacks it. The plugin is pinned by its hash, so the switch is set in its memory;
// TestProgramsRunOnTheCallersThread fails for a plugin that has it elsewhere.
func (k *keeper) create(args unsafe.Pointer) unsafe.Pointer {
	if failure := C.call(k.api, clientCreate, args); failure != nil {
		return failure
	}
	client := (*C.create_args)(args).client
	C.run_on_caller(client, asynchronousOffset)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.clients[client] = k.next
	return nil
}

func (k *keeper) cacheOf(client unsafe.Pointer) programCache {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.clients[client]
}

// compile finds a program in this process or in the cache, or compiles it. It returns PJRT's
// error, or nil.
func (k *keeper) compile(args unsafe.Pointer) unsafe.Pointer {
	a := (*C.compile_args)(args)
	file := k.cacheOf(a.client).file(view(a.program.code, a.program.code_size), view(a.options, a.options_size))
	defer file.lock()()
	id := programID{a.client, file.path}
	if a.loaded = k.use(id); a.loaded != nil {
		return nil
	}
	if data := file.read(); data != nil && k.load(a, data) {
		k.share(id, a.loaded)
		k.audit(data)
		return nil
	}
	if failure := C.call(k.api, clientCompile, args); failure != nil {
		return failure
	}
	k.share(id, a.loaded)
	k.serialize(a.loaded, func(data []byte) {
		file.write(data)
		k.audit(data)
	})
	return nil
}

// use returns a program that this process has, or nil.
func (k *keeper) use(id programID) unsafe.Pointer {
	k.mu.Lock()
	defer k.mu.Unlock()
	loaded := k.shared[id]
	if loaded != nil {
		k.users[loaded]++
	}
	return loaded
}

func (k *keeper) share(id programID, loaded unsafe.Pointer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shared[id], k.users[loaded] = loaded, 1
}

// free frees a program when nobody uses it any more.
func (k *keeper) free(args unsafe.Pointer) unsafe.Pointer {
	loaded := (*C.destroy_args)(args).object
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.users[loaded]--; k.users[loaded] > 0 {
		return nil
	}
	delete(k.users, loaded)
	maps.DeleteFunc(k.shared, func(_ programID, p unsafe.Pointer) bool { return p == loaded })
	return C.call(k.api, loadedDestroy, args)
}

// load makes an executable of a program from the cache, and reports whether it could.
func (k *keeper) load(a *C.compile_args, data []byte) bool {
	var pinned runtime.Pinner
	defer pinned.Unpin()
	pinned.Pin(unsafe.SliceData(data))
	l := C.load_args{client: a.client, bytes: (*C.char)(unsafe.Pointer(unsafe.SliceData(data))), bytes_size: C.size_t(len(data))}
	l.size = C.size_t(unsafe.Sizeof(l))
	if !k.ok(C.call(k.api, deserializeAndLoad, unsafe.Pointer(&l))) {
		return false
	}
	a.loaded = l.loaded
	k.loaded.Add(1)
	return true
}

// serialize gives the bytes of a compiled program to use, if the plugin can.
func (k *keeper) serialize(loaded unsafe.Pointer, use func([]byte)) {
	g := C.get_executable_args{loaded: loaded}
	g.size = C.size_t(unsafe.Sizeof(g))
	if !k.ok(C.call(k.api, loadedGetExecutable, unsafe.Pointer(&g))) {
		return
	}
	defer k.destroy(executableDestroy, g.executable)
	s := C.serialize_args{executable: g.executable}
	s.size = C.size_t(unsafe.Sizeof(s))
	if k.ok(C.call(k.api, executableSerialize, unsafe.Pointer(&s))) {
		use(view(s.bytes, s.bytes_size))
		C.free_holder(&s)
	}
}

// ok reports whether a function has returned no error, and frees the error.
func (k *keeper) ok(failure unsafe.Pointer) bool {
	if failure != nil {
		k.destroy(errorDestroy, failure)
	}
	return failure == nil
}

func (k *keeper) destroy(function C.int, object unsafe.Pointer) {
	d := C.destroy_args{object: object}
	d.size = C.size_t(unsafe.Sizeof(d))
	C.call(k.api, function, unsafe.Pointer(&d))
}

// view returns C's memory as a slice.
func view(p *C.char, size C.size_t) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(p)), int(size))
}
