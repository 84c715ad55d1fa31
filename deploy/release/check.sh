#!/bin/sh
# make e2e SUITE=release: tests what make release has built, as root. The wheel must train with XLA as nobody, with a read-only home
# and without a network, and give the bits of a plain go build.
set -eu
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
chmod 755 "$dir"
(cd out/release && sha256sum --check --quiet SHA256SUMS)
for program in out/release-work/linux_*/carillon; do
	glibc=$(readelf --version-info "$program" | grep -o 'GLIBC_[0-9.]*' | sort -V | tail -1)
	echo "$program needs $glibc"
	printf '%s\nGLIBC_2.27\n' "$glibc" | sort -V -C
done

python3 -m venv "$dir/venv"
"$dir/venv/bin/pip" install --quiet out/release/*_"$(uname -m)".whl
go build -o "$dir/plain" ./cmd/carillon
cp -r demo/base recipes/data/comments.jsonl "$dir"
install -d -m 555 "$dir/home"
install -d -o nobody "$dir/work"
cd "$dir/work"
train="train ../comments.jsonl --base ../base --limit 40 --set max_steps=3 --set sequence_len=128 --set watch=none --verbose"
unshare --net sh -c 'ip link set lo up && exec "$@"' - setpriv --reuid nobody --regid nogroup --clear-groups \
	env -i HOME="$dir/home" TMPDIR="$dir/work" "$dir/venv/bin/carillon" $train --out wheel >wheel.log 2>&1 || { cat wheel.log && exit 1; }
grep "^backend: cpu: XLA .* $dir/venv/" wheel.log
../plain $train --backend cpu --out plain >plain.log 2>&1 || { cat plain.log && exit 1; }
cmp wheel/adapter/adapter_model.safetensors plain/adapter/adapter_model.safetensors
grep '^sha256' wheel.log plain.log
