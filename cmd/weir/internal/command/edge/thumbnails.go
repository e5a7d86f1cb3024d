package edge

import (
	"context"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/state"
	"weir/splitter"
)

// loadThumbnails takes the thumbnails of the old process, or else those that were saved at the last shutdown.
func (n *Node) loadThumbnails(ctx context.Context) {
	if n.splitter == nil {
		return
	}
	if old := n.older.newest(); old != nil {
		all, _ := askOlder[map[string]splitter.Thumbnail](ctx, old, thumbnailsRequest) // a release may have none
		n.splitter.AddThumbnails(all)
	} else if _, err := n.store.Read(state.Thumbnails, fromJSON(n.splitter.AddThumbnails)); err != nil {
		n.log.Warn("cannot read the thumbnails", zap.Error(err))
	}
}

func (n *Node) saveThumbnails() {
	if n.splitter == nil {
		return
	}
	if err := saveMap(n.store, state.Thumbnails, n.splitter.Thumbnails()); err != nil {
		n.log.Warn("cannot store the thumbnails", zap.Error(err))
	}
}
