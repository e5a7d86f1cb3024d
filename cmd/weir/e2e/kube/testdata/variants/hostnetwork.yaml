hostNetwork: true
replicas: 1
