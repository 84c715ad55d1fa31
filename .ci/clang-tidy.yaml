Checks:
  - bugprone-*
  - clang-analyzer-*
  - clang-diagnostic-*
  - performance-*
  - -bugprone-easily-swappable-parameters # A kernel takes many sizes.
  - -clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling # It asks for memcpy_s, which glibc lacks.
  - -performance-enum-size
WarningsAsErrors: "*"
HeaderFilterRegex: "^$" # An included header may be an older file. A new one is checked by itself.
