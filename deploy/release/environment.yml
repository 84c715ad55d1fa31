# The tools of make release. Other versions may give other checksums.
channels: [conda-forge]
dependencies: [goreleaser=2.11.2, zig=0.15.2, syft=1.44.0, jq=1.8.2, python=3.15, wheel=0.48.0]
