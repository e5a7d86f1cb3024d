image: {pullSecrets: [registry]}
existingSecret: keys
tlsSecret: certificate
ports:
  https: {port: 8443, servicePort: 443}
  rtsps: {port: 8322}
  feed: {port: 5004, protocol: UDP, flag: ""}
service:
  type: LoadBalancer
  annotations: {example.com/kind: network}
  loadBalancerSourceRanges: [192.0.2.0/24]
rollout: {maxSurge: 2}
readiness: {exclude: [passthrough, admission]}
podDisruptionBudget: {maxUnavailable: 20%}
autoscaling: {enabled: true, viewersPerPod: 500, egressMbitPerPod: 2000}
networkPolicy:
  enabled: true
  viewers: [ipBlock: {cidr: 192.0.2.0/24}]
  agents: [podSelector: {matchLabels: {app: origin}}]
serviceMonitor: {enabled: true, labels: {release: prometheus}}
ingress:
  enabled: true
  host: "*.example.com"
  className: traefik
  tlsSecret: certificate
  annotations: {example.com/buffering: "off"}
env: [{name: TZ, value: UTC}]
envFrom: [secretRef: {name: cameras}]
volumes: [{name: videos, persistentVolumeClaim: {claimName: videos}}]
volumeMounts: [{name: videos, mountPath: /videos}]
podAnnotations: {example.com/owner: video}
podLabels: {tier: edge}
priorityClassName: high
nodeSelector: {pool: edge}
tolerations: [{key: edge, operator: Exists}]
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {tier: edge}}}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: DoNotSchedule
    labelSelector: {matchLabels: {tier: edge}}
