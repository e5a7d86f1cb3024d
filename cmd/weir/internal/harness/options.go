package harness

import (
	"flag"
	"runtime"

	"weir/proxy/proxytest"
)

// livePath is the live stream of origintest: H.264 and AAC with a keyframe every second.
const LivePath = "/live/clock"

// Ports for edges on an address from proxytest.Host. The usual ones would not do: the demo, an edge or
// Prometheus may have those on all addresses of this machine.
const (
	RTSPPort   = ":18554"
	HTTPPort   = ":18080"
	AdminPort  = ":19090"
	GossipPort = ":17946"
)

// strict is for a machine that has nothing else to do.
var Strict = flag.Bool("strict", false, "tests of clusters and of origins that die fail also by how long it took, and how long viewers saw nothing")

// direct shows what players do without an edge: where a test fails then too, the
// edge has no part in it.
var Direct = flag.Bool("direct", false, "TestRelayPlayers: ask the origins themselves, with no edge between")

// playersHave is how long real players may take for seconds of pictures and sound.
const PlayerTimeout = 2 * proxytest.Timeout

// playing are those who decode now. Real players lose what they come to too late, and each has to
// have its part of the machine.
var playerSlots = make(chan struct{}, 3*runtime.NumCPU())

// takeSeat waits until another real player may play.
func AcquirePlayerSlot() (leave func()) {
	playerSlots <- struct{}{}
	return func() { <-playerSlots }
}
