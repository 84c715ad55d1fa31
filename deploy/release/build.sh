#!/bin/sh
# make release: builds this commit into out/release. It needs Linux, Go, git and micromamba. The same commit and version of
# Go give the same checksums in any folder.
set -eu
umask 022
[ -z "$(git status --porcelain)" ] || { echo "commit or remove your changes first: a release is built from a commit" >&2 && exit 1; }
tools=${RELEASE_TOOLS:-$PWD/out/release-tools}
[ -d "$tools" ] || micromamba create --yes --quiet --prefix "$tools" --file deploy/release/environment.yml
release=v$(sed -n 's/^const release = "\(.*\)"$/\1/p' internal/version/version.go)
tag=$(git describe --tags --exact-match --match "$release" 2>/dev/null) || tag=$release+$(git rev-parse --short=12 HEAD)
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export PATH="$tools/bin:$PATH" VERSION="${tag#v}" SOURCE_DATE_EPOCH TZ=UTC SYFT_CHECK_FOR_APP_UPDATE=false
export SYFT_GOLANG_SEARCH_LOCAL_MOD_CACHE_LICENSES=true SYFT_GOLANG_LOCAL_MOD_CACHE_DIR="$(go env GOMODCACHE)"
export GOFLAGS=-mod=readonly GOAMD64=v1 GOARM64=v8.0 # not the user's

rm -rf out/release out/release-files
mkdir -p out/release
CGO_ENABLED=0 GOOS= GOARCH= go run -trimpath ./cmd/release out/release-files "$VERSION"
goreleaser release --config deploy/release/goreleaser.yaml --snapshot --clean --timeout 1h
! grep -lF "$tools" out/release-work/*/carillon || { echo "these programs depend on the folder of the build" >&2 && exit 1; }
cp out/release-work/*.tar.gz out/release-files/THIRD_PARTY_NOTICES out/release

cd out/release
for archive in *.tar.gz; do # a serial number and a time would differ between builds
	syft scan --quiet "file:$archive" --source-name carillon --source-version "$VERSION" --output cyclonedx-json=sbom.json \
		--override-default-catalogers go-module-binary-cataloger --select-catalogers -file
	jq 'del(.serialNumber, .metadata.timestamp, .metadata.component."bom-ref")' sbom.json >"${archive%.tar.gz}.cdx.json"
	rm sbom.json
done
sha256sum -- * | LC_ALL=C sort -k 2 >../SHA256SUMS
mv ../SHA256SUMS .
cat SHA256SUMS
