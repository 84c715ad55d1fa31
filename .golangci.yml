version: "2"

linters:
  default: none
  enable: [depguard, errcheck, exhaustive, govet, ineffassign, lll, nilerr, staticcheck, unused]

  settings:
    errcheck:
      exclude-functions:
        # Flush reports the first error of all writes.
        - (*bufio.Writer).Write
        # These functions clean up, and their callers can do nothing about a failure.
        - (*os.Root).Remove
        - (*github.com/edsrzf/mmap-go.MMap).Unmap
        - (*github.com/gofrs/flock.Flock).Unlock
        - (*github.com/google/renameio/v2.PendingFile).Cleanup # embedded in durable.File
        - (*github.com/nats-io/nats.go.Subscription).Unsubscribe
        - (github.com/gomlx/compute.Buffer).Finalize
        - (github.com/hashicorp/raft.SnapshotSink).Cancel

    exhaustive:
      # A new constant, such as a tasks.Output, must not fall into a branch that was written for others.
      default-signifies-exhaustive: false
      ignore-types:
        # These are the enums of other modules.
        - ^reflect[.]
        - ^[^/]+[.][^/]+/
        # Switches on these pick out a few values on purpose.
        - /(enginetest.Call|errcode.Code|jinja.tagKind|jinja.tokenKind|job.State|keys.Role|metrics.Standing)$
        - /(model.programKind|run.TimelineEventKind|safetensors.DType|tasks.Task|tokenizer.kind)$

    lll:
      line-length: 140
      tab-width: 4

    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023] # the defaults of staticcheck itself
      dot-import-whitelist: [github.com/gomlx/gomlx/core/graph] # as in GoMLX's own graph code

    # Each rule denies some imports to all files except tests and the packages that it lists with "!".
    depguard:
      rules:
        gomlx:
          files:
            - "!$test"
            - "!${config-path}/families/**"
            - "!${config-path}/methods/*.go"
            - "!${config-path}/objectives/*.go"
            - "!${config-path}/nn/*.go"
            - "!${config-path}/model/*.go"
            - "!${config-path}/backend/*.go"
            - "!${config-path}/internal/{flash,rawgraph}/*.go"
            - "!${config-path}/model/{cost,devicechecksum,devicequant,devicestate,precision,sentence}/*.go"
            - "!${config-path}/backend/{backendtest,fakegpu,offload,xlaplugin}/*.go"
            - "!${config-path}/test/accelerators/*.go"
          deny:
            - pkg: github.com/gomlx/
              desc: everything else sees numbers as []float32, names and shapes
        raft:
          files: ["!$test", "!${config-path}/cluster/ledger/*.go"]
          deny:
            - pkg: github.com/hashicorp/raft
              desc: nodes must run without a log of their own
        nats:
          files: ["!$test", "!${config-path}/cluster/wire/*.go"]
          deny:
            - pkg: github.com/nats-io/
              desc: the other packages know rosters and heartbeats, not NATS subjects
        minio:
          files: ["!$test", "!${config-path}/objstore/s3/*.go"]
          deny:
            - pkg: github.com/minio/
              desc: checkpoints must save to memory and to disk too
        clouds:
          files: ["!$test", "!${config-path}/cluster/spot/*.go"]
          deny:
            - pkg: github.com/aws/
              desc: only for a cloud's notices; objstore/s3 handles credentials and buckets
            - pkg: cloud.google.com/
              desc: only for a cloud's notices
        file-formats:
          files: ["!$test", "!${config-path}/data/records/*.go"]
          deny:
            - pkg: github.com/parquet-go/
              desc: one place knows what users' files look like
            - pkg: github.com/apache/arrow-go/
              desc: one place knows what users' files look like
            - pkg: github.com/google/flatbuffers
              desc: only for checking the metadata of Arrow files
            - pkg: github.com/xuri/
              desc: one place knows what users' files look like
        compression:
          files: ["!$test", "!${config-path}/data/records/*.go", "!${config-path}/checkpoint/shards/*.go"]
          deny:
            - pkg: github.com/klauspost/compress
              desc: one place reads users' compressed files, and one compresses shards for the store
            - pkg: github.com/andybalholm/brotli
              desc: only for the pages of Parquet files
        renameio:
          files: ["!$test", "!${config-path}/internal/durable/*.go"]
          deny:
            - pkg: github.com/google/renameio
              desc: it does not sync the directory after the renaming
        tables:
          files: ["!$test", "!${config-path}/internal/texttable/*.go"]
          deny:
            - pkg: github.com/jedib0t/go-pretty/v6/table
              desc: the program has one table writer
        jinja:
          files: ["!$test", "!${config-path}/data/chat/*.go"]
          deny:
            - pkg: carillon/internal/jinja
              desc: a template is somebody else's program, and one package runs it
        # Another node must be able to repeat a step with the same bits, so no package may carry state from one
        # call to the next. Package job uses random numbers only for what never touches a job's bits.
        random:
          files: ["!$test", "!${config-path}/job/*.go"]
          deny:
            - pkg: math/rand
              desc: use rng.Key
        forbidden:
          files: ["!$test"]
          deny:
            - pkg: github.com/gomlx/gomlx/ml/layers$
              desc: its Dropout and initializers carry random state; use rng.Key
            - pkg: github.com/gomlx/gomlx/ml/train$
              desc: its optimizers and loops live on the device; ours are bits on the host
            - pkg: text/tabwriter
              desc: use texttable.Align

  exclusions:
    presets: [std-error-handling] # Close, Remove and printing
    rules:
      # Tests kill processes and write to broken connections on purpose. They must still check the errors of their setup.
      - path: _test\.go$
        linters: [errcheck]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
