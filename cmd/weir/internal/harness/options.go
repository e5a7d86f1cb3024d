package harness

import (
	"flag"
	"runtime"

	"weir/proxy/proxytest"
)

// LivePath is the live stream of origintest: H.264 and AAC with a keyframe every second.
const LivePath = "/live/clock"

// These are the ports of test edges, which listen on an address from proxytest.Host. They differ from Weir's default
// ports, because a demo, an edge or Prometheus may have bound those on all addresses of the machine.
const (
	RTSPPort   = ":18554"
	HTTPPort   = ":18080"
	RTMPPort   = ":11935"
	AdminPort  = ":19090"
	GossipPort = ":17946"
)

// Strict makes tests also enforce their limits on elapsed time, which can be met only on an otherwise idle machine.
var Strict = flag.Bool("strict", false, "also enforce wall-clock limits, which need an idle machine")

// Direct makes tests bypass the edge. A test that still fails then is not failing because of Weir.
var Direct = flag.Bool("direct", false, "connect clients to the origins directly, without an edge")

// PlayerTimeout is how long a real player may take to play a few seconds.
const PlayerTimeout = 2 * proxytest.Timeout

// playerSlots limits how many real players decode at once. They drop frames when they get too little CPU.
var playerSlots = make(chan struct{}, 3*runtime.NumCPU())

// AcquirePlayerSlot blocks until another real player may run, and returns the function that frees the slot.
func AcquirePlayerSlot() (leave func()) {
	playerSlots <- struct{}{}
	return func() { <-playerSlots }
}
