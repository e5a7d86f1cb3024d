package hls

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/splitter/internal/format/hls"
)

const plainPlaylist = "/" + hls.StandardPlaylist

// The only player last reloaded before the packager's last segment was complete.
func TestPlayerGetsTheLastSegmentOfAFailedPackager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		want := textOf(t, e.out, plainPlaylist)
		last := "/" + strings.TrimSpace(want[strings.LastIndex(want, "\n"+hls.Prefix):])
		e.hasFailed.Store(true)
		playAll(460, 462, o)
		if got := textOf(t, o, plainPlaylist); got != want {
			t.Errorf("after the failure:\n%s\nwant:\n%s", got, want)
		}
		if textOf(t, o, last) != textOf(t, e.out, last) {
			t.Errorf("%s differs", last)
		}
		playAll(462, 560, o)
		if got := textOf(t, o, plainPlaylist); strings.Contains(got, last[1:]) {
			t.Errorf("the next reload still gets the old playlist:\n%s", got)
		}
	})
}

func TestLastPlaylistIsOnlyForAFailure(t *testing.T) {
	f := func(name string, change func(*feedOutput, *packagingEdge)) {
		synctest.Test(t, func(t *testing.T) {
			o, e := newPeerOfPackager(t)
			old := textOf(t, e.out, plainPlaylist)
			change(o, e)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if a, err := o.respond(ctx, plainPlaylist, nil); err == nil && string(a.Pieces[0]) == old {
				t.Errorf("%s: the player gets the old playlist", name)
			}
		})
	}
	f("the packager has withdrawn its claim, and will offer its window", func(o *feedOutput, e *packagingEdge) {
		e.hasWithdrawn.Store(true)
		playAll(460, 462, o)
	})
	f("every player has reloaded since", func(o *feedOutput, e *packagingEdge) {
		e.hasFailed.Store(true)
		playAll(460, 462, o)
		<-time.After(2 * time.Second)
	})
}

func TestLastPlaylistIsDroppedIfThePackagerMayHaveGoneOn(t *testing.T) {
	for open, wantsPlaylist := range map[int64]bool{7: true, 8: false, 0: false} {
		var l lastPlaylists
		l.poll(plainPlaylist, time.Now())
		l.update(plainPlaylist, &hls.Response{}, 7)
		l.dropOutdated(open)
		if hasPlaylist := l.get(plainPlaylist).Response != nil; hasPlaylist != wantsPlaylist {
			t.Errorf("segment %d is open, and the playlist that ends before 7 is kept: %t", open, hasPlaylist)
		}
	}
}

func TestRelayFetchesNothingWithoutPlayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		playAll(460, 560, o, e.out) // two target durations after the last reload
		before := e.requests.Load()
		playAll(560, 800, o, e.out)
		if n := e.requests.Load() - before; n > 0 {
			t.Errorf("%d requests to the packager", n)
		}
	})
}
