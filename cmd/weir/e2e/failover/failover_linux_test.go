package failover

import (
	"flag"
	"testing"

	"weir/cmd/weir/internal/harness"
)

// TestOriginsAreKilled: of two origins one is killed, or stops, or is cut off, over and
// over; viewers of all kinds go on. With -originkills 20 there are as many viewers as the
// promise speaks of, and it is strict about time.
func TestOriginsAreKilled(t *testing.T) {
	t.Parallel() // it mostly waits
	c := crowding{splitTCP: 4, splitUDP: 2, relayTCP: 3, relayUDP: 3, stored: 6, downloads: 4, players: 4, from: 2, size: 2 << 20}
	if *originKills > 2 {
		c = crowding{splitTCP: 40, splitUDP: 10, relayTCP: 25, relayUDP: 25, stored: 20, downloads: 20, players: 20, from: 1, size: 5 << 20, strict: true}
	}
	r := newRig(t, c)
	for i := range *originKills {
		r.bears(killed, i%2)
	}
	for i := range max(1, *originKills/5) {
		r.bears(parted, i%2)
		r.bears(stopped, (i+1)%2)
	}
}

// bears injects a fault into origin i, and fails the test if viewers notice too much of it. Wall-clock limits apply
// only in strict mode.
func (r *rig) bears(f fault, i int) {
	r.T.Helper()
	figures := r.suffer(f, i)
	problems := 0
	for _, n := range figures {
		r.judge(f, n)
		problems += len(n.problems)
	}
	r.T.Logf("%s of %s\n%s", f.name, r.origins[i].Name, table(figures))
	if problems > 0 {
		r.T.Errorf("%s: %d problems", f.name, problems)
	}
}

func (r *rig) judge(f fault, n *figure) {
	n.within("content stepped forward by", n.forward)
	n.within("content is away from where PLAY says by", n.offAgain)
	n.within("content is missing at the end:", n.missing) // over UDP a busy machine loses some
	if !r.strict {
		return
	}
	n.within("content stepped back by", n.back)
	if n.missing > 0.001 {
		n.wrong("%.3f s are missing at the end", n.missing)
	}
	n.most("without a packet", n.silence, f.silence)
	n.most("without a picture", n.picture, f.silence+harness.GopTime)
	n.most("stood still", n.stalled, 0)
	n.most("between what two reports of an origin say of the time", n.step, reportStep)
	if n.broken > 0 {
		n.wrong("%d times pictures went on with no key frame", n.broken)
	}
	if n.late > 0 {
		n.wrong("%d were nearly over before it", n.late)
	}
}

// originKills is 20 where the bar is measured, with as many viewers as it speaks of.
var originKills = flag.Int("originkills", 2, "TestOriginsAreKilled: how `often` an origin is killed")
