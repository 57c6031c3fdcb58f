apiVersion: v1
kind: Service
metadata:
  {{- include "milepost.metadata" (list . dict) | nindent 2 }}
spec:
  selector:
    {{- include "milepost.labels" . | nindent 4 }}
  ports:
    - name: metrics
      port: 9308
    {{- if .Values.signOn.enabled }}
    - name: http
      port: 4180
    {{- end }}
