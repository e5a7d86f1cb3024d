package hls

import "testing"

func TestNextRole(t *testing.T) {
	relaying := situation{hasBackend: true}
	packaging := situation{hasBackend: true, isPackaging: true}
	with := func(s situation, change func(*situation)) situation {
		change(&s)
		return s
	}
	elsewhere := func(s *situation) { s.isElsewhere = true }
	away := func(s *situation) { s.isAway = true }
	lostPeer := func(s *situation) { s.isAway, s.hasLostPeer = true, true }
	upgraded := func(s *situation) { s.isUpgraded = true }
	failed := func(s *situation) { s.replacesFailed = true }
	for _, c := range []struct {
		name string
		from role
		situation
		want role
	}{
		{"the first request at the best claim", roleIdle, situation{}, roleWaiting},
		{"the first request elsewhere", roleIdle, situation{isElsewhere: true}, roleRelay},
		{"a window is on its way", roleWaiting, situation{isTransferring: true}, roleWaiting},
		{"the feed has no source yet", roleWaiting, with(situation{}, lostPeer), roleWaiting},
		{"all windows have come", roleWaiting, situation{}, rolePackager},
		{"none has, from a failed edge", roleWaiting, situation{replacesFailed: true}, roleStandIn},
		{"a better claim appears", roleWaiting, situation{isElsewhere: true}, roleRelay},

		{"a relay gets viewers", roleRelay, situation{hasBackend: true, isElsewhere: true, wantsSpare: true}, roleSpare},
		{"a spare loses them", roleSpare, with(relaying, elsewhere), roleRelay},
		{"a spare gets the best claim", roleSpare, relaying, roleWaiting},
		{"its feed reconnects", roleSpare, with(relaying, lostPeer), roleSpare},
		{"and a request to the packager fails", roleSpare, with(situation{}, lostPeer), roleWaiting},
		{"the stream may have ended", roleRelay, with(relaying, away), roleRelay},
		{"it has", roleRelay, situation{hasBackend: true, isEnded: true}, roleRelay},
		{"a relay is upgraded", roleRelay, with(relaying, upgraded), roleRelay},

		{"a stand-in has no playlist", roleStandIn, with(packaging, failed), roleStandIn},
		{"it has one", roleStandIn, packaging, rolePackager},
		{"the old packager is back before that", roleStandIn, with(packaging, elsewhere), roleRelay},

		{"a packager loses its encoder", rolePackager, with(packaging, away), rolePackager},
		{"it asks for a window", rolePackager, with(packaging, func(s *situation) { s.isTransferring = true }), rolePackager},
		{"a window has replaced its backend", rolePackager, situation{}, roleWaiting},
		{"it drains, or returns from a stall", rolePackager, with(packaging, elsewhere), roleRelay},
		{"it is upgraded", rolePackager, with(relaying, upgraded), roleRetired},
		{"it still has players after that", roleRetired, relaying, roleWaiting},
		{"its last player has left", rolePackager, situation{isStopped: true}, roleIdle},
	} {
		if got := c.from.next(c.situation); got != c.want {
			t.Errorf("%s: role %d follows %d, want %d", c.name, got, c.from, c.want)
		}
	}
}
