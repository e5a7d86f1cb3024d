package hlssource

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"weir/proxy/sys/moment"
)

// minProgress is how many bytes must arrive within a timeout. Fewer are as good as silence.
const minProgress = 4 << 10

// A downloadProgress records when the downloads of a playlistFollower have advanced.
type downloadProgress struct {
	at        moment.Time
	overdueAt moment.Time  // only for a segment that takes longer than it plays
	latency   atomic.Int64 // the time to the last response header, in nanoseconds
}

// withIdleTimeout returns a context that is canceled when nothing has advanced for limit.
func (p *downloadProgress) withIdleTimeout(ctx context.Context, limit time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var check func()
	check = func() {
		if left := limit - time.Since(p.at.Load()); left > 0 && ctx.Err() == nil {
			time.AfterFunc(left, check)
			return
		}
		cancel(context.DeadlineExceeded)
	}
	timer := time.AfterFunc(limit, check)
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// A progressReader updates a downloadProgress.
type progressReader struct {
	body      io.Reader
	progress  *downloadProgress
	due       time.Time
	unnoticed int // bytes
}

func (r *progressReader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	r.unnoticed += n
	if r.unnoticed < minProgress {
		return n, err
	}
	now := time.Now()
	r.unnoticed = 0
	r.progress.at.Store(now)
	if now.After(r.due) {
		r.progress.overdueAt.Store(now)
	}
	return n, err
}

// LastProgress is for live.SourceFeatures, in the sources that embed l.
func (l *playlistFollower) LastProgress() time.Time { return l.progress.overdueAt.Load() }

// LastProgress is for live.SourceFeatures.
func (ds *demuxingSource) LastProgress() time.Time { return ds.all[0].LastProgress() }
