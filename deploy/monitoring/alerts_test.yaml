# For promtool test rules: each alert is silent after 11 minutes, and fires after 3 hours.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'carillon_leads', values: 1x9 0x200}
    alert_rule_test:
      - {alertname: CarillonNoLeader, eval_time: 11m}
      - alertname: CarillonNoLeader
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No coordinator leads, so no job starts and no checkpoint is completed."}
  - interval: 1m
    input_series:
      - {series: 'carillon_checkpoint_age_seconds{job_id="a", owner="ann"}', values: 0+60x200}
    alert_rule_test:
      - {alertname: CarillonCheckpointOld, eval_time: 11m}
      - alertname: CarillonCheckpointOld
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning, job_id: a, owner: ann}
            exp_annotations: {summary: "The job has saved no checkpoint for half an hour. See `carillon jobs status`."}
  - interval: 1m
    input_series:
      - {series: 'carillon_waited_seconds{job_id="a", owner="ann"}', values: 0+60x200}
    alert_rule_test:
      - {alertname: CarillonJobWaits, eval_time: 11m}
      - alertname: CarillonJobWaits
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning, job_id: a, owner: ann}
            exp_annotations: {summary: "The job has had no machines for two hours. `carillon jobs list` says why."}
  - interval: 1m
    input_series:
      - {series: 'carillon_machines{state="failing"}', values: 0x9 1x200}
      - {series: 'carillon_machines{state="working"}', values: 3x200}
    alert_rule_test:
      - {alertname: CarillonMachinesFailing, eval_time: 11m}
      - alertname: CarillonMachinesFailing
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Machines cannot train. `carillon cluster nodes list` says why."}
  - interval: 1m
    input_series:
      - {series: 'carillon_machines{state="idle"}', values: 2x200}
    alert_rule_test:
      - {alertname: CarillonMachinesIdle, eval_time: 11m}
      - alertname: CarillonMachinesIdle
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: info}
            exp_annotations: {summary: "Machines have had no job for an hour."}
  - interval: 1m
    input_series:
      - {series: 'carillon_errors', values: 1x200}
    alert_rule_test:
      - {alertname: CarillonErrors, eval_time: 11m}
      - alertname: CarillonErrors
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A job or a coordinator has errors. See `carillon jobs status`."}
  - interval: 1m
    input_series:
      - {series: 'carillon_certificate_expiry_timestamp_seconds', values: 1213200x200}
    alert_rule_test:
      - {alertname: CarillonCertificateExpires, eval_time: 11m}
      - alertname: CarillonCertificateExpires
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A coordinator's certificate expires within two weeks."}
