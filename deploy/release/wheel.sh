#!/bin/sh
# Packs a program for Linux into a wheel in out/release: wheel.sh PROGRAM GOARCH. GoReleaser runs it.
set -eu
[ "$2" = amd64 ] && machine=x86_64 || machine=aarch64
files=out/release-files
root=$files/wheel-$machine
data=$root/carillon-$VERSION.data
info=$root/carillon-$VERSION.dist-info
install -D -m 755 "$1" "$data/scripts/carillon"
install -D -m 644 -t "$data/data/share/man/man1" $files/man/*
install -D -m 644 $files/completions/carillon.bash "$data/data/share/bash-completion/completions/carillon"
install -D -m 644 -t "$info" $files/METADATA LICENSE $files/THIRD_PARTY_NOTICES
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: false\nTag: py3-none-manylinux_2_27_%s\n' $machine >"$info/WHEEL"
wheel pack --dest-dir out/release "$root"
