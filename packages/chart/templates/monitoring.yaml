{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "milepost.metadata" (list . .Values.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "milepost.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      relabelings:
        # The alert MilepostDown needs this name of the job.
        - action: replace
          targetLabel: job
          replacement: milepost
{{- end }}
{{- if .Values.alertRules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "milepost.metadata" (list . .Values.alertRules.labels) | nindent 2 }}
spec:
  {{- /* In the repository, alerts.yml is a link to the rules of the book. */}}
  {{- .Files.Get "alerts.yml" | nindent 2 }}
{{- end }}
