package stream

import "time"

// An SRTRole says what an SRT connection is for.
type SRTRole string

// The roles of SRT connections. The first two receive, and the others send.
const (
	SRTPublisher SRTRole = "publisher"
	SRTSource    SRTRole = "source"
	SRTViewer    SRTRole = "viewer"
	SRTPush      SRTRole = "push"
)

// An SRTConnection describes one SRT connection. It contains no stream ID or passphrase.
type SRTConnection struct {
	Path    string    `json:"path"`
	Role    SRTRole   `json:"role"`
	Address string    `json:"address"`
	Since   time.Time `json:"since"`
	KeyBits int       `json:"key_bits"` // of AES; 0 without encryption
	Latency float64   `json:"latency_s"`
	RTT     float64   `json:"rtt_s"`

	Packets       uint64 `json:"packets"`      // each counts once
	Lost          uint64 `json:"lost_packets"` // whether or not they were repaired
	Retransmitted uint64 `json:"retransmitted_packets"`
	Dropped       uint64 `json:"dropped_packets"` // given up as too late
}
