package cluster

import (
	"encoding/binary"
	"time"
)

// A gossipRecord is a node's latest message on one topic. Its wire format is, in bytes and big-endian:
//
//	version 1 | kind 1 | flags 1 | id 16 | epoch 8 | seq 8 | ttl 4 (ms) | topic 1+n | body 2+n
//
// ttl is the remaining lifetime, so clocks need not be synchronized.
type gossipRecord struct {
	kind       byte
	urgent     bool // sent first, and retransmitted more often
	id         ID
	epoch, seq uint64
	ttl        time.Duration
	topic      string
	body       []byte
}

const (
	recordVersion   = 1
	recordHeaderLen = 1 + 1 + 1 + 16 + 8 + 8 + 4
	ttlOffset       = recordHeaderLen - 4

	kindMessage = 1 // published with Tell
	kindState   = 2 // the node's state; has no topic

	flagUrgent = 1

	maxTopic  = 32   // bytes
	maxBody   = 1000 // bytes, see proxy.Peers
	maxTTL    = 10 * time.Minute
	maxEpoch  = 1 << 48 // milliseconds; beyond any plausible clock error
	maxRecord = recordHeaderLen + 1 + maxTopic + 2 + maxBody
)

// A rejectReason is why a gossip message was rejected. It is the reason label of weir_cluster_rejected_total.
type rejectReason string

const (
	accepted          rejectReason = ""
	rejectDuplicate   rejectReason = "known" // already received; normal in gossip
	rejectMalformed   rejectReason = "malformed"
	rejectVersion     rejectReason = "version" // unknown record version
	rejectOversize    rejectReason = "oversize"
	rejectExpired     rejectReason = "expired"
	rejectFull        rejectReason = "full"      // a limit on nodes, topics or bytes was reached
	rejectOwnName     rejectReason = "own"       // has this node's ID, but was not sent by it
	rejectInvalidNode rejectReason = "node"      // missing or invalid identity
	rejectHandshake   rejectReason = "handshake" // a connection failed the TLS handshake between edges
)

// countedReasons lists the reasons for rejecting a gossip message that are counted in a metric.
var countedReasons = []rejectReason{
	rejectMalformed, rejectVersion, rejectOversize, rejectExpired, rejectFull, rejectOwnName, rejectInvalidNode,
	rejectHandshake,
}

// append appends the record's wire format to b.
func (r *gossipRecord) append(b []byte) []byte {
	var flags byte
	if r.urgent {
		flags |= flagUrgent
	}
	b = append(b, recordVersion, r.kind, flags)
	b = append(b, r.id[:]...)
	b = binary.BigEndian.AppendUint64(b, r.epoch)
	b = binary.BigEndian.AppendUint64(b, r.seq)
	b = binary.BigEndian.AppendUint32(b, uint32(r.ttl.Milliseconds()))
	b = append(append(b, byte(len(r.topic))), r.topic...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.body)))
	return append(b, r.body...)
}

// size returns the length of the record's wire format.
func (r *gossipRecord) size() int { return recordHeaderLen + 1 + len(r.topic) + 2 + len(r.body) }

// decodeRecord parses b, which must be exactly one record. It copies the body.
func decodeRecord(b []byte) (r gossipRecord, reason rejectReason) {
	switch {
	case len(b) > maxRecord:
		return r, rejectOversize
	case len(b) == 0:
		return r, rejectMalformed
	case b[0] != recordVersion:
		return r, rejectVersion
	case len(b) < recordHeaderLen+3 || b[2]&^flagUrgent != 0:
		return r, rejectMalformed
	}
	r.kind, r.urgent, r.id = b[1], b[2]&flagUrgent != 0, ID(b[3:])
	r.epoch, r.seq = binary.BigEndian.Uint64(b[19:]), binary.BigEndian.Uint64(b[27:])
	r.ttl = time.Duration(binary.BigEndian.Uint32(b[ttlOffset:])) * time.Millisecond
	n, rest := int(b[recordHeaderLen]), b[recordHeaderLen+1:]
	if n > maxTopic || len(rest) < n+2 {
		return r, rejectMalformed
	}
	r.topic, rest = string(rest[:n]), rest[n:]
	if int(binary.BigEndian.Uint16(rest)) != len(rest)-2 || len(rest)-2 > maxBody || !r.isValid() {
		return r, rejectMalformed
	}
	if r.ttl == 0 {
		return r, rejectExpired
	}
	r.body = append([]byte{}, rest[2:]...)
	return r, accepted
}

func (r *gossipRecord) isValid() bool {
	if r.ttl > maxTTL || r.epoch >= maxEpoch {
		return false
	}
	switch r.kind {
	case kindMessage:
		return isValidTopic(r.topic)
	case kindState:
		return r.topic == ""
	}
	return false
}

func isValidTopic(s string) bool { return s != "" && len(s) <= maxTopic && isPrintable(s) }
