# For build.sh, which sets VERSION and writes out/release-files. Nothing is published.
version: 2
project_name: carillon
dist: out/release-work
snapshot: {version_template: "{{ .Env.VERSION }}"}
changelog: {disable: true}
release: {disable: true}
checksum: {disable: true} # build.sh adds the wheels first

builds:
  - id: linux
    main: ./cmd/carillon
    targets: [linux_amd64, linux_arm64]
    flags: [-trimpath]
    ldflags: [-s -w -buildid= -extldflags=-s] # the debug information of Zig's libraries names their folder
    mod_timestamp: "{{ .CommitTimestamp }}"
    env: # XLA's plugin needs glibc 2.27, too
      - CGO_ENABLED=1
      - CC=zig cc -target {{ if eq .Arch "amd64" }}x86_64{{ else }}aarch64{{ end }}-linux-gnu.2.27
    hooks:
      post: ["sh deploy/release/wheel.sh {{ .Path }} {{ .Arch }}"]
  - id: macos # the client commands and the Go backend
    main: ./cmd/carillon
    targets: [darwin_arm64]
    flags: [-trimpath]
    ldflags: [-s -w -buildid=]
    mod_timestamp: "{{ .CommitTimestamp }}"
    env: [CGO_ENABLED=0]

archives:
  - name_template: "carillon_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    builds_info: {owner: root, group: root, mode: 0755, mtime: "{{ .CommitDate }}"}
    files:
      - {src: LICENSE, info: &file {owner: root, group: root, mode: 0644, mtime: "{{ .CommitDate }}"}}
      - {src: out/release-files/THIRD_PARTY_NOTICES, strip_parent: true, info: *file}
      - {src: out/release-files/man/*, dst: man, info: *file}
      - {src: out/release-files/completions/*, dst: completions, info: *file}
