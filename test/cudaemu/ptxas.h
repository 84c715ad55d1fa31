// The emulator interprets PTX, but XLA hands the driver only the machine code that ptxas has made of it. The PTX therefore
// travels after the end of that cubin, and so it also passes through a cache of programs.
#pragma once

#include <string>

// ptxOf returns the PTX of a module's image, which is a cubin or PTX itself. It returns "" if there is none.
std::string ptxOf(const char *image);
