package edge

import (
	"context"
	"sync"
	"time"

	"weir/proxy"
)

// uplinkInterval is how often the processes of a node exchange what their live streams have received.
const uplinkInterval = 200 * time.Millisecond

// shareUplink makes this process and the older ones leave room for each other's live streams within -origin.bandwidth.
func (n *Node) shareUplink(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	link := n.reloader.origins.Uplink()
	for _, p := range n.older {
		wg.Go(func() {
			sibling := link.NewSibling()
			for !p.isGone.Load() && proxy.Sleep(ctx, uplinkInterval) {
				if link.Bandwidth() == 0 {
					continue
				}
				if theirs, ok := callProcess[int64](ctx, p, uplinkRequest, link.LiveBytes()); ok {
					sibling.Exchange(theirs)
				}
			}
		})
	}
}
