package edge

import (
	"context"
	"maps"
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
	"weir/proxy/format/problem"
)

// drainKeyPrefix and the name of an origin are the key of its drain in the cluster's shared state.
const drainKeyPrefix = "drain "

// A drainSet says by name whether origins are drained at every edge. Its JSON form is stored, and shared with other
// releases.
type drainSet = map[string]bool

// drainEverywhere starts or ends the drain of an origin in all processes of all edges, and stores it. Without cluster
// keys it reaches no other edge, which api.OriginSessions then says.
func (n *Node) drainEverywhere(name string, on bool) error {
	origins := n.reloader.origins
	drain, exists := origins.FindSharedDrain(name)
	switch {
	case origins.SharedDrains()[name]: // the origin may have gone since
	case !exists:
		return problem.New(http.StatusNotFound, "no origin has this name; weir origins lists them")
	case !on && drain != "":
		return problem.New(http.StatusConflict, "the origin is drained as %s; resume that name", drain)
	}
	n.log.Info("origin drain changed for every edge", zap.String("origin", name), zap.Bool("draining", on))
	if n.shared == nil {
		origins.UpdateSharedDrains(drainSet{name: on})
		return n.syncDrains()
	}
	value := ""
	if on {
		value = "operator"
	}
	return sourceProblem(n.shared.Set(drainKeyPrefix+name, value, time.Time{}))
}

// syncDrains follows each change of the drains.
func (n *Node) syncDrains() error {
	return syncMap(n, n.reloader.origins.SharedDrains, setDrainsRequest, state.Drains)
}

// replaceDrains serves setDrainsRequest.
func (n *Node) replaceDrains(drains drainSet) struct{} {
	changes := drainSet{}
	for name := range n.reloader.origins.SharedDrains() {
		changes[name] = false
	}
	maps.Copy(changes, drains)
	n.reloader.origins.UpdateSharedDrains(changes)
	return struct{}{}
}

// applySharedDrains applies the drains among the changed entries.
func (n *Node) applySharedDrains(changed []replicated.Entry) {
	drains := drainSet{}
	for _, e := range changed {
		if name, ok := strings.CutPrefix(e.Key, drainKeyPrefix); ok {
			drains[name] = e.Value != ""
		}
	}
	if len(drains) == 0 {
		return
	}
	n.reloader.origins.UpdateSharedDrains(drains)
	if err := n.syncDrains(); err != nil {
		n.log.Warn("cannot store the origin drains of this edge", zap.Error(err))
	}
}

// originSessions adds up the origins' sessions in all processes of this edge.
func (n *Node) originSessions(ctx context.Context) api.OriginSessions {
	all := api.OriginSessions{Sessions: n.reloader.origins.Sessions()}
	for _, p := range n.older {
		sessions, ok := askOlder[map[string]int](ctx, p, sessionsRequest)
		all.Add(api.OriginSessions{Sessions: sessions})
		if !ok && !p.isGone.Load() {
			all.Uncounted = []api.UncountedEdge{{Edge: n.name(), Reason: api.OldProcess}}
		}
	}
	for name := range n.unseen.update(nil) {
		all.Uncounted = append(all.Uncounted, api.UncountedEdge{Edge: name, Reason: api.SilentEdge})
	}
	return all
}
