# docs/reference/kubernetes.md explains these values, and values.schema.json checks them.

image:
  repository: "" # required: where you pushed the result of make image
  tag: "" # required: such as v1, or v1@sha256:... to pin the digest
  pullPolicy: IfNotPresent
  pullSecrets: [] # names of Secrets

replicas: 3 # ignored with autoscaling

# Weir's configuration file. Pods apply what weir reload applies while they run, such as origins, rules and limits.
# Any other change rolls them. The chart itself sets the listeners, admin, cluster.* and drain.*.
config: {}

# A Secret with the keys cluster-keys, admin-token and metrics-token. If empty, the chart generates one and keeps it
# across upgrades. Tools that only render the chart, such as Argo CD, need an existing one.
existingSecret: ""

# Listeners for viewers and publishers. Each is named after its flag, and becomes that flag, a container port, a port
# of the Service and a rule of the NetworkPolicy. Set rtsp or http to null to disable it.
ports:
  rtsp: {port: 8554}
  http: {port: 8080}
  # https: {port: 8443, servicePort: 443}
  # rtmp: {port: 1935}
  # srt: {port: 8890, protocol: UDP}
  # rtp: {port: 8000, protocol: UDP, flag: splitter.udp}    # flag, if it differs from the name; "" sets none

# WebRTC media must reach the pod that has answered the offer, so its port is a hostPort, and no port of the Service.
# That allows one pod per node, and needs the Pod Security level privileged.
webrtc:
  enabled: false
  port: 8189
  address: $(NODE_IPS) # where peers reach the node; also an expression such as $(NODE_NAME).example.com

tlsSecret: "" # a Secret of the type kubernetes.io/tls, for the ports https, rtsps and rtmps

service:
  type: ClusterIP
  annotations: {}
  externalTrafficPolicy: Local # for NodePort and LoadBalancer; Cluster hides the viewers' addresses
  loadBalancerSourceRanges: []

# Uses the node's network, with one pod per node, and enables RTP over UDP. It needs the Pod Security level privileged.
hostNetwork: false

# The stages of a pod's shutdown. The grace period is their sum plus 10 s.
drain:
  preStopSeconds: 5 # the pod serves as usual while it is removed from the Services
  delaySeconds: 5 # -drain.delay: health checks fail, for load balancers outside Kubernetes
  timeoutSeconds: 300 # -drain.timeout: how long connected viewers may stay

rollout:
  maxSurge: 25% # of a Deployment without hostNetwork; otherwise one pod is replaced at a time
  minReadySeconds: 5

# Checks that do not count for readiness. An outage of the origins would otherwise leave the Service without endpoints,
# although the pods can serve from their caches. Overload would move a pod's HLS viewers, and overload the next pod.
readiness:
  exclude: [passthrough, overload]

# Makes the workload a StatefulSet, in which each pod has a volume for -cache.dir.
diskCache:
  enabled: false
  sizeGiB: 50 # of each volume, of which the cache uses 90%
  storageClassName: null # null is the default class

# Makes the workload a StatefulSet, in which each pod has a volume for -timeshift.dir. config.timeshift has the windows.
timeshift:
  enabled: false
  sizeGiB: 50 # of each volume, of which the recordings use 90%
  storageClassName: null

# Changes through the admin API are saved on either of those volumes, or else in an emptyDir, which lasts as long as its
# pod. This replaces the emptyDir with a volume, and makes the workload a StatefulSet.
stateVolume:
  enabled: null # with signed links it must be true or false, since a revoked link works again if all pods are lost
  sizeGiB: 1
  storageClassName: null

# The cache and the Go runtime adapt to the memory limit. A CPU limit would stall streams.
resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# Needs an adapter for the custom metrics API. Set either target, or both.
autoscaling:
  enabled: false
  minReplicas: 3
  maxReplicas: 12
  viewersPerPod: 0
  egressMbitPerPod: 0
  behavior:
    scaleDown: # slowly, because a pod that stops disconnects its RTSP viewers
      stabilizationWindowSeconds: 900
      policies: [{type: Pods, value: 1, periodSeconds: 300}]

# Restricts incoming traffic. The release's pods can always reach each other. Each list holds NetworkPolicyPeers.
networkPolicy:
  enabled: false
  viewers: [] # may reach the ports above; empty allows all
  admin: [{podSelector: {}}] # may reach the admin API and the metrics; empty allows none
  agents: [] # may join the gossip; empty allows none

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Routes a host name to the port http.
ingress:
  enabled: false
  host: ""
  className: ""
  tlsSecret: ""
  annotations: {}

# These are passed to the pods unchanged.
env: []
envFrom: []
volumes: []
volumeMounts: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: [] # if empty, the pods are spread over the nodes where possible
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch # or each start would walk the disk cache
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
