# Shortens the output of go test -v to about what go test prints: a line for each package, and the output of the tests that have not
# passed. Those include the tests that were running at a panic or a timeout.

function flush(    i) {
	for (i = 1; i <= count; i++)
		if (!(owner[i] in is_fine)) print lines[i]
}

function forget() {
	count = 0
	running = ""
	split("", is_fine)
}

/^(ok  |\?   |FAIL)\t/ {
	if ($1 == "FAIL") flush()
	forget()
	print
	fflush()
	next
}

/^=== PAUSE / { next }
/^=== (RUN|CONT|NAME) / { running = $3 }

# A test's log is indented. Other lines, such as a panic, may come from anywhere, and stay.
{
	lines[++count] = $0
	owner[count] = /^(=== |    )/ ? running : ""
}

$1 == "---" && $2 ~ /^(PASS|SKIP|FAIL):$/ {
	owner[count] = $3
	if ($2 != "FAIL:") is_fine[$3] = 1
}

END { flush() }
