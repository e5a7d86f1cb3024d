# The values of all tests: the image that cluster.sh imports, short drains, and small requests for a small node.
image: {repository: registry.example.com/weir, tag: v1}
drain: {preStopSeconds: 3, delaySeconds: 1, timeoutSeconds: 3}
rollout: {minReadySeconds: 1}
resources:
  requests: {cpu: 10m, memory: 64Mi}
config:
  admission.shed-cpu: 0 # the pods see the load of the whole machine
