version: "2"

linters:
  default: none
  enable: [errcheck, exhaustive, govet, ineffassign, lll, nilerr, staticcheck, unused]

  settings:
    exhaustive:
      default-signifies-exhaustive: true
    lll:
      line-length: 140
      tab-width: 4
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023] # the defaults of staticcheck itself
      dot-import-whitelist: [github.com/gomlx/gomlx/core/graph] # as in GoMLX's own graph code

  exclusions:
    presets: [std-error-handling] # Close, Remove and printing

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
