package pull

import (
	"context"

	"weir/proxy"
)

// describeWithinReach is describeAnywhere, unless this edge is or becomes cut off from the feed's origins. The feed
// then gives up its claim, and asks only other edges.
func (p *reconnectSupervisor) describeWithinReach(ctx context.Context) (*upstreamSession, error) {
	f := p.feed
	if f.Directory == nil || p.checked != nil {
		return p.describeAnywhere(ctx)
	}
	route := proxy.OriginRoute{Edge: f.Directory.Self(), Path: f.Path, IsHTTP: f.IsResponse()}
	if len(f.Origins.StandIns(route)) == 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		watched, stop := f.Origins.UntilCutOff(ctx, route)
		conn, err := p.describeAnywhere(watched)
		if isCutOff := stop(); err == nil || !isCutOff {
			return conn, err
		}
	}
	f.GiveUp()
	if conn, _ := p.adopt(ctx); conn != nil {
		return conn, nil
	}
	conn, err := p.dial(ctx, false)
	if err != nil {
		return nil, err
	}
	return conn, nil
}
