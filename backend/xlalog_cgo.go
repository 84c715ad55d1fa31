//go:build cgo && linux && (amd64 || arm64)

package backend

// #define _GNU_SOURCE
// #include <stdbool.h>
// #include <stdio.h>
// #include <unistd.h>
//
// extern bool carillonLog(char *text, size_t size);
//
// // Only what may be an error of XLA's log goes through Go, which cannot be called while its runtime crashes.
// static ssize_t write_log(void *cookie, const char *text, size_t size) {
//	bool is_hidden = size > 0 && text[0] == 'E' && carillonLog((char *)text, size);
//	return is_hidden ? size : write(STDERR_FILENO, text, size);
// }
//
// // capture_stderr replaces the C library's stream stderr, as glibc allows. File descriptor 2, which Go writes to, stays.
// static void capture_stderr(void) {
// #ifdef __GLIBC__
//	FILE *stream = fopencookie(NULL, "w", (cookie_io_functions_t){.write = write_log});
//	if (stream != NULL) {
//		setvbuf(stream, NULL, _IONBF, 0);
//		stderr = stream;
//	}
// #endif
// }
import "C"

import (
	"os"
	"sync"
)

// logLevelEnv is the environment variable with the lowest severity that XLA logs.
const logLevelEnv = "TF_CPP_MIN_LOG_LEVEL"

// These are values of logLevelEnv.
const (
	logLevelError = "2"
	logLevelFatal = "3"
)

// A plugin reads the level once, when it is loaded. Unless the user has chosen one, XLA logs only fatal errors.
func init() {
	if os.Getenv(logLevelEnv) == "" {
		_ = os.Setenv(logLevelEnv, logLevelFatal) // Setenv fails only for an invalid name.
	}
}

// pluginLog receives the errors that the plugins of this process log.
var pluginLog = &xlaLog{}

var captureStderr = sync.OnceFunc(func() { C.capture_stderr() })

// captureXLAErrors sends the errors that a plugin logs to pluginLog. Call it before opening the plugin, and call
// restore afterwards. If the user has asked for XLA's log by setting logLevelEnv, the errors are printed as well.
func captureXLAErrors() (restore func()) {
	captureStderr()

	level := os.Getenv(logLevelEnv)
	if level != logLevelFatal {
		pluginLog.printsErrors.Store(true)
		return func() {}
	}

	_ = os.Setenv(logLevelEnv, logLevelError) // Setenv fails only for an invalid name.
	return func() { _ = os.Setenv(logLevelEnv, level) }
}
