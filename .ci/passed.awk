# Reads the output of go test -v, and fails unless a test has passed. A test with subtests does not count, because it passes even if all
# of them skip.

/^=== RUN / {
	started[$3] = 1
	for (parent = $3; sub(/\/[^\/]*$/, "", parent);) has_subtests[parent] = 1
}

$1 == "---" && $2 == "PASS:" && ($3 in started) && !($3 in has_subtests) { passed++ }

# The next package may have tests of the same names.
/^(ok  |FAIL)\t/ { split("", started); split("", has_subtests) }

END { exit !passed }
