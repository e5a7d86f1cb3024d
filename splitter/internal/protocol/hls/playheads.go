package hls

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/timeshift/segmented"
)

// PlayheadsID stands for the ID of a feed when the new process of an upgrade asks for the playheads.
const PlayheadsID = "playheads"

// playheadsTimeout is how long playlists of the past wait for the old process.
const playheadsTimeout = 2 * time.Second

// InheritPlayheads returns a function that returns the playheads of this process. Its first call copies those of the
// previous process, unless old is nil.
func InheritPlayheads(old proxy.OldProcess, log *zap.Logger) func() segmented.Playheads {
	return sync.OnceValue(func() segmented.Playheads {
		p := segmented.NewPlayheads()
		if old != nil {
			if err := importPlayheads(p, old); err != nil {
				log.Warn("cannot take over the positions of time-shift players", zap.Error(err))
			}
		}
		return p
	})
}

func importPlayheads(p segmented.Playheads, old proxy.OldProcess) error {
	ctx, cancel := context.WithTimeout(context.Background(), playheadsTimeout)
	defer cancel()
	r := old.ReadOldProcess(ctx, PlayheadsID)
	if r == nil {
		return nil
	}
	defer r.Close()
	return p.Import(r)
}
