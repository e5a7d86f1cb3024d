package cluster

import (
	"time"

	"github.com/hashicorp/memberlist"
)

// delegateVersion is the version of Weir's payloads in memberlist messages. It changes only for incompatible changes,
// not for new fields.
const delegateVersion = 1

const (
	// maxPacket is memberlist's datagram size, in bytes. With its 5-byte checksum and the IPv6 and UDP headers, a
	// datagram has 1,280 bytes, which fits any path MTU, including tunnels.
	maxPacket = 1280 - 48 - 5
	// packetOverhead is the space in a datagram for encryption, the label, and the framing of compound and single
	// messages.
	packetOverhead = 29 + (2 + maxLabel) + 2 + (2 + 1)
	// maxRecordInPacket is the largest record that fits in a datagram.
	maxRecordInPacket = maxPacket - packetOverhead
)

// Compile-time check that every record fits in a datagram. A larger one would stay queued forever.
const _ = uint(maxRecordInPacket - maxRecord)

// These constants set how often each node sends a gossip record: the constant times the number of decimal digits in
// retransmitNodes. Urgent records must reach every node, while a lost bulk record is replaced by the next update, or
// repeated after settleDelay.
const (
	urgentRetransmits = 6
	bulkRetransmits   = 3
)

// gossipFanout is the number of nodes that each gossip round sends to.
const gossipFanout = 3

// retransmitNodes returns the cluster size that the retransmissions are scaled to. A cluster that one round does not
// cover counts as at least 10 nodes. Otherwise 1 bulk record in 5 would miss one of 9 nodes, without any packet loss.
func retransmitNodes(alive int) int {
	if alive-1 <= gossipFanout {
		return alive
	}
	return max(alive, 10)
}

// gossipTimings holds the intervals and timeouts that tests shorten.
type gossipTimings struct {
	probeInterval, probeTimeout time.Duration // of memberlist's failure detector
	gossipInterval              time.Duration // of the gossip rounds
	pushPullInterval            time.Duration // full state exchange with one node, per ten nodes
	suspicionMult               int           // probe intervals, per digit of the cluster size, until a node is dead
	gossipToDeadTTL             time.Duration // how long a dead node still receives gossip
	rejoinInterval              time.Duration
	tickInterval                time.Duration // of maintenanceLoop
	joinTimeout                 time.Duration // after which a node without peers is ready anyway
	flushTimeout, leaveTimeout  time.Duration // for sending queued records, and the leave message
	leaveDelay                  time.Duration // between the leave message and closing the sockets
	isBlocked                   func(to string) bool
}

// defaultTuning holds gossip timings that suit a LAN. With them, a dead node is detected after 6 to 7 s. With fewer
// than four nodes it takes 15 to 25 s, because no other node can confirm the failure. A message reaches 100 nodes
// within 1 to 2 s.
var defaultTuning = gossipTimings{
	probeInterval: time.Second, probeTimeout: 300 * time.Millisecond, gossipInterval: 100 * time.Millisecond,
	pushPullInterval: 30 * time.Second,
	suspicionMult:    4, gossipToDeadTTL: 30 * time.Second, rejoinInterval: 10 * time.Second, tickInterval: time.Second,
	joinTimeout:  15 * time.Second,
	flushTimeout: time.Second, leaveTimeout: 2 * time.Second, leaveDelay: 500 * time.Millisecond,
}

// config returns memberlist's configuration. RequireNodeNames stays off, because seeds are known only by address.
func (c *Cluster) config() *memberlist.Config {
	m := memberlist.DefaultLANConfig()
	m.Name, m.Label, m.Transport = c.self.instance, c.opt.Label, c.transport
	m.BindPort, m.AdvertisePort = int(c.transport.advertise.Port()), int(c.transport.advertise.Port())
	m.Keyring = c.keyring.ring
	m.Delegate, m.Events, m.Alive, m.Conflict = memberlistDelegate{c}, eventDelegate{c}, eventDelegate{c},
		eventDelegate{c}
	m.Ping = memberlistDelegate{c}
	m.DelegateProtocolMin, m.DelegateProtocolMax, m.DelegateProtocolVersion = delegateVersion,
		delegateVersion, delegateVersion
	m.Logger = newMemberlistLogger(c.log, &c.udpFailures)
	m.EnableCompression = false // messages of about 100 bytes hardly compress
	m.UDPBufferSize = maxPacket
	m.TCPTimeout = 5 * time.Second
	m.DeadNodeReclaimTime = 30 * time.Second
	m.ProbeInterval, m.ProbeTimeout = c.tuning.probeInterval, c.tuning.probeTimeout
	m.GossipNodes = gossipFanout
	m.GossipInterval, m.PushPullInterval = c.tuning.gossipInterval, 0 // see antiEntropyLoop
	m.SuspicionMult, m.GossipToTheDeadTime = c.tuning.suspicionMult, c.tuning.gossipToDeadTTL
	return m
}
