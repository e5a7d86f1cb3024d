package flv

import (
	"testing"

	"weir/splitter/internal/media/backlog"
)

func TestSharedGOPIsReused(t *testing.T) {
	for name, c := range map[string]struct {
		size       int64 // of the first GOP
		releases   int   // of the second, by two viewers
		hasChanged bool
		want       int
	}{
		"both viewers have left it": {size: 1000, releases: 2, want: 1},
		"one viewer lags":           {size: 1000, releases: 1},
		"one viewer is new":         {size: 1000, releases: 2, hasChanged: true},
		"too long":                  {size: backlog.MaxGOPBytes + 1, releases: 2},
	} {
		p := &Packager{isStart: true}
		p.SetViewers(2, 2)
		p.recycle(&Burst{end: c.size, pooled: backlog.NewBuffer(1)})
		second := &Burst{offset: c.size, end: c.size + 1, pooled: backlog.NewBuffer(1)}
		p.recycle(second)
		if c.hasChanged {
			p.SetViewers(2, 2)
		}
		for range c.releases {
			second.Release()
		}
		if got := p.recycler.collect(p.audience.Load); len(got) != c.want {
			t.Errorf("%s: %d buffers are reused, want %d", name, len(got), c.want)
		}
		if got := p.recycler.collect(p.audience.Load); len(got) > 0 {
			t.Errorf("%s: %d buffers are reused twice", name, len(got))
		}
	}
}
