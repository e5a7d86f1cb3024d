# The settings of weir-agent.service, which runs on an origin server. Remove the # from those that you need, and run:
# systemctl enable --now weir-agent
# "weir agent -h" lists every setting.

# The services of the origin.
#rtsp: 127.0.0.1:554
#http: 127.0.0.1:80

# Every edge, so that the agent can join while one is down.
#cluster.join: [10.0.0.11, 10.0.0.12, 10.0.0.13]
# A copy of the edges' file, readable by group weir.
#cluster.key-file: /etc/weir/cluster.keys
# The address at which the edges reach this machine. It is required if there are several, as with a Docker bridge.
#cluster.advertise: 10.0.0.1
