// Package jinja renders chat templates. It implements the part of Jinja that they use.
//
// Parse turns a template into a syntax tree. It removes white space as chat templates expect
// (trim_blocks, lstrip_blocks, and no newline at the end). Render evaluates the tree with the
// given values. As in Jinja's sandbox, a template can change only its own variables and
// namespaces.
//
// A tag, filter, test or method that this package does not support is an error that names it;
// the output is never silently wrong. A template cannot read files. Each operation is charged
// by the size of what it touches (limits.go), so that no template can hang or use up the memory.
//
// No Go library was suitable. Those that were tried render common templates correctly, but
// drop white space around {{ }} next to tags or split strings inside characters, and they have
// no such limits.
//
// The reference is Jinja2 3.1.6, with its outputs in testdata. There is one difference:
// strftime_now returns a fixed date, so that a dataset gives the same text every day.
package jinja
