apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "milepost.metadata" (list . dict) | nindent 2 }}
data:
  config.toml: {{ include "milepost.profiles" . | toJson }}
  {{- with .Values.notify }}
  notify.toml: {{ toJson . }}
  {{- end }}
  {{- with .Values.roles }}
  roles.toml: {{ toJson . }}
  {{- end }}
