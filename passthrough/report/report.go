// Package report defines the status message of about 20 bytes that agents send to edges, and the discovered origin that
// edges derive from it.
package report

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"weir/proxy"
)

// Topic is the gossip topic of agent reports (see proxy.Peers).
const Topic = "origin"

// TTL is the lifetime of a report. After it expires, the origin's load is unknown rather than zero.
const TTL = 10 * time.Second

// A Report is an origin's health and load as measured by its agent.
type Report struct {
	Sessions int           `json:"sessions"`             // connections to the origin's ports from any client
	Rate     proxy.BitRate `json:"sent_bits_per_second"` // total outgoing bit rate of the host
	Load     float64       `json:"load"`                 // utilization of the host's busiest resource, from 0 to 1
	Well     uint32        `json:"well"`                 // bit i is set if the agent's i-th service is healthy

	Draining  bool `json:"draining"`            // an operator has taken the origin out of rotation
	Uncounted bool `json:"uncounted,omitempty"` // the host cannot count connections, so Sessions is unknown
}

const reportVersion = 1

// Flag bits of a report. Later versions may add more.
const (
	flagDraining = 1 << iota
	flagUncounted
)

// errReport is returned for any malformed report.
var errReport = errors.New("malformed agent report")

// Append appends the encoded report to b: one byte each for the version, the load in 255ths and the flags, then three
// varints. Later versions may add fields at the end.
func (r Report) Append(b []byte) []byte {
	load := byte(math.Round(min(max(r.Load, 0), 1) * math.MaxUint8))
	b = append(b, reportVersion, load, r.flags())
	b = binary.AppendUvarint(b, uint64(max(0, r.Sessions)))
	b = binary.AppendUvarint(b, uint64(max(0, r.Rate)))
	return binary.AppendUvarint(b, uint64(r.Well))
}

func (r Report) flags() (b byte) {
	if r.Draining {
		b |= flagDraining
	}
	if r.Uncounted {
		b |= flagUncounted
	}
	return b
}

// Parse decodes a report written by [Report.Append].
func Parse(b []byte) (r Report, err error) {
	if len(b) < 3 || b[0] < reportVersion {
		return Report{}, errReport
	}
	r.Load = float64(b[1]) / math.MaxUint8
	r.Draining, r.Uncounted = b[2]&flagDraining != 0, b[2]&flagUncounted != 0
	rest := b[3:]
	var n [3]uint64
	for i, limit := range [3]uint64{math.MaxInt32, math.MaxInt64, math.MaxUint32} {
		v, width := binary.Uvarint(rest)
		if width <= 0 || v > limit {
			return Report{}, errReport
		}
		n[i], rest = v, rest[width:]
	}
	r.Sessions, r.Rate, r.Well = int(n[0]), proxy.BitRate(n[1]), uint32(n[2])
	return r, nil
}

// A DiscoveredOrigin is one service of an origin, as announced by its agent.
type DiscoveredOrigin struct {
	Node     string   // name of the agent
	URL      string   // for example rtsp://10.0.0.1:554
	Paths    []string // path prefixes that it serves; empty means all
	Weight   int      // load-balancing weight, at least 1
	Capacity int      // session limit; 0 if unknown
	Draining bool     // out of rotation according to its agent
	Gone     bool     // the agent has shut down; treated as draining, unless it is also an -origin
	Silent   bool     // gossip cannot reach the agent; the origin may still work
	Unwell   bool     // the agent's probe fails; false if there is no report
	Report   *Report  // nil if there is none or it has expired
}
