package edge

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
	"weir/proxy"
	"weir/proxy/policy/renumber"
)

const (
	// offsetsKeyPrefix and the name of an edge are the key of its playlist offsets in the cluster's shared state. One
	// entry has all of them, because a failed origin moves hundreds of streams at once.
	offsetsKeyPrefix = "playlists "
	// offsetsInterval is the shortest time between two writes of them.
	offsetsInterval = 500 * time.Millisecond
)

// shareOffsets stores the offsets of moved playlists after each change, and sends them to the other edges.
func (n *Node) shareOffsets(ctx context.Context) {
	table := n.reloader.origins.PlaylistOffsets()
	for ; proxy.Wait(ctx, table.Changed); proxy.Sleep(ctx, offsetsInterval) {
		switch err := n.writeOffsets(table); {
		case errors.Is(err, replicated.ErrStopped):
			proxy.Notify(table.Changed)
		case err != nil:
			n.log.Warn("cannot store or share the numbers of moved playlists", zap.Error(err))
		}
	}
}

func (n *Node) writeOffsets(table *renumber.Table) error {
	own := table.All()
	if n.shared == nil {
		return saveMap(n.store, state.Playlists, own)
	}
	maps.DeleteFunc(own, func(_ uint64, o renumber.Offset) bool { return o.Edge != table.Edge })
	value, err := json.Marshal(own)
	if err != nil {
		return err
	}
	return n.shared.Set(offsetsKeyPrefix+table.Edge, string(value), time.Now().Add(renumber.TTL))
}

// applySharedOffsets applies the playlist offsets among the changed entries.
func (n *Node) applySharedOffsets(changed []replicated.Entry) {
	merge := fromJSON(n.reloader.origins.PlaylistOffsets().Merge)
	for _, e := range changed {
		if !strings.HasPrefix(e.Key, offsetsKeyPrefix) || e.Value == "" {
			continue
		}
		if err := merge([]byte(e.Value)); err != nil {
			n.log.Warn("cannot read the numbers of moved playlists", zap.String("key", e.Key), zap.Error(err))
		}
	}
}
