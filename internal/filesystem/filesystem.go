// Package filesystem hashes files, and recognizes Git LFS pointers and the errors of a file system that lacks a feature.
// Lustre may be mounted without file locks, and SMB shares and mounted buckets often have no links.
package filesystem

import (
	"errors"
	"syscall"
)

// LacksLocks reports whether an error of flock(2) means that the file system has no file locks.
func LacksLocks(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOLCK)
}

// LacksLinks reports whether an error of link(2) or symlink(2) means that the file system has no such links. Linux
// returns EPERM in that case. This is unambiguous, because a directory that is not writable gives EACCES.
func LacksLinks(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EPERM)
}
