package pull

import (
	"slices"
	"testing"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// The first PCR after a reconnect or an announced discontinuity reaches the flow with discontinuity_indicator.
func TestBreaksInTSAreMarked(t *testing.T) {
	desc, pat := tsrtp.Description(), mpegts.Null
	pat[1], pat[2] = 0x40, 0
	sup, into := newTestSupervisor(nil), flow.NewFanoutPool(1, 0).New(desc)
	var conn *upstreamSession
	connect := func() {
		conn = &upstreamSession{sup: sup, sdp: desc, flow: into, lastPacket: make([]moment.Time, 1)}
		into.Begin(desc, time.Now())
		conn.connectSplicer()
	}
	seq := 0
	send := func(first int) {
		seq++
		pat[3] = 0x10 | byte(seq)
		conn.Packet(0, livetest.RTPPacket(33, seq, append(pat[:], livetest.TSPackets(first, 2)...)), time.Now())
	}
	connect()
	send(0)
	reader := into.NewReader()
	reader.Start(into.FindStart(flow.StartEdge, time.Now()))
	send(2)
	connect()
	send(300)
	conn.Discontinuity()
	send(600)
	into.End(time.Now())
	var marked []int
	for pkt, _ := reader.Packet(); pkt != nil; pkt, _ = reader.Packet() {
		for p := range slices.Chunk(rtp.Payload(pkt), tsrtp.PacketSize) {
			if tsrtp.IsDiscontinuous(p) {
				marked = append(marked, livetest.TSNumbers(p)...)
			}
		}
	}
	if want := []int{300, 600}; !slices.Equal(marked, want) {
		t.Errorf("packets %v are marked, want %v", marked, want)
	}
}
