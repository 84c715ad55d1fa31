# Prometheus rules for one cluster. They aggregate over the coordinators, because the leader changes.
groups:
  - name: carillon
    rules:
      - alert: CarillonNoLeader
        expr: absent(carillon_leads == 1)
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "No coordinator leads, so no job starts and no checkpoint is completed."}
      - alert: CarillonCheckpointOld
        expr: max by (job_id, owner) (carillon_checkpoint_age_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The job has saved no checkpoint for half an hour. See `carillon jobs status`."}
      - alert: CarillonJobWaits
        expr: max by (job_id, owner) (carillon_waited_seconds) > 7200
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The job has had no machines for two hours. `carillon jobs list` says why."}
      - alert: CarillonMachinesFailing
        expr: max(carillon_machines{state=~"failing|quarantined"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Machines cannot train. `carillon cluster nodes list` says why."}
      - alert: CarillonMachinesIdle
        expr: max(carillon_machines{state="idle"}) > 0
        for: 1h
        labels: {severity: info}
        annotations: {summary: "Machines have had no job for an hour."}
      - alert: CarillonErrors
        expr: max(carillon_errors) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "A job or a coordinator has errors. See `carillon jobs status`."}
      - alert: CarillonCertificateExpires
        expr: min(carillon_certificate_expiry_timestamp_seconds) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A coordinator's certificate expires within two weeks."}
