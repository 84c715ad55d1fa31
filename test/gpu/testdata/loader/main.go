// Command loader preloads NVIDIA's libraries from a directory as the cuda backend does. It then checks that every installed
// library that a loaded library mentions is loaded too, and compiles a kernel with NVRTC. It needs no GPU.
package main

// #cgo LDFLAGS: -ldl
// #include <dlfcn.h>
// #include <stddef.h>
//
// // compile compiles an empty kernel, and returns NVRTC's result.
// static int compile(void *nvrtc) {
//	int (*create)(void **, const char *, const char *, int, void *, void *) = dlsym(nvrtc, "nvrtcCreateProgram");
//	int (*compile)(void *, int, const char **) = dlsym(nvrtc, "nvrtcCompileProgram");
//	const char *option = "--gpu-architecture=sm_89";
//	void *program;
//	int result = create(&program, "__global__ void kernel() {}", "kernel.cu", 0, NULL, NULL);
//	return result != 0 ? result : compile(program, 1, &option);
// }
import "C"

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"carillon/backend/nvidia"
)

func main() {
	dir, err := filepath.EvalSymlinks(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	missing, err := nvidia.Preload(dir)
	if err != nil {
		log.Fatal(err)
	}
	if len(missing) > 0 {
		log.Fatalf("%q are missing", missing)
	}

	for name := range namedByLoaded(dir) {
		if C.dlopen(C.CString(name), C.RTLD_NOW|C.RTLD_NOLOAD) == nil {
			log.Fatalf("%s is not loaded, so another CUDA's could be taken", name)
		}
		fmt.Println("found", name)
	}

	if result := C.compile(C.dlopen(C.CString("libnvrtc.so.13"), C.RTLD_NOW)); result != 0 {
		log.Fatalf("NVRTC has failed with error %d", result)
	}
	fmt.Println("NVRTC has compiled a kernel")
}

// namedByLoaded returns the installed libraries that a loaded library mentions. cuDNN mentions them without their version.
func namedByLoaded(dir string) map[string]bool {
	installed, _ := filepath.Glob(filepath.Join(dir, "*/lib/lib*.so*"))
	mapped := read("/proc/self/maps")

	named := map[string]bool{}
	for _, path := range installed {
		if !bytes.Contains(mapped, []byte(path+"\n")) {
			continue
		}

		content := read(path)
		for _, other := range installed {
			name := filepath.Base(other)
			stem, _, _ := strings.Cut(name, ".so")
			if other != path && bytes.Contains(content, []byte(stem+".so")) {
				named[name] = true
			}
		}
	}
	return named
}

func read(path string) []byte {
	content, err := os.ReadFile(path)
	if err != nil {
		log.Fatal(err)
	}
	return content
}
