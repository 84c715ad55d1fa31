// This file reads the emulator's settings, and writes its log.
#include <fcntl.h>
#include <unistd.h>

#include <cstdarg>
#include <cstdio>
#include <cstdlib>

#include "emulator.h"

namespace {

int openLog() {
  const char *path = getenv("CUDAEMU_LOG");
  if (path == nullptr) {
    return STDERR_FILENO;
  }
  int file = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0644);
  return file >= 0 ? file : STDERR_FILENO;
}

// writeLine writes a line with one call, so that the lines of several processes do not mix.
void writeLine(const char *prefix, const char *format, va_list arguments) {
  static const int file = openLog();

  char text[1000];
  vsnprintf(text, sizeof text, format, arguments);
  dprintf(file, "%s%s (cudaemu, process %d)\n", prefix, text, getpid());
}

}  // namespace

long setting(const char *name, long otherwise) {
  const char *text = getenv(name);
  if (text == nullptr || *text == '\0') {
    return otherwise;
  }
  return long(atof(text));
}

void note(const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  writeLine("", format, arguments);
  va_end(arguments);
}

int notEmulated(const char *format, ...) {
  va_list arguments;
  va_start(arguments, format);
  writeLine("not emulated: ", format, arguments);
  va_end(arguments);
  return NOT_SUPPORTED;
}

bool tracing() {
  static const bool enabled = setting("CUDAEMU_TRACE", 0) != 0;
  return enabled;
}
