package vod

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestHungFoldersShareOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Library
		for i := range 10 {
			m := &mount{pathPrefix: fmt.Sprint("/", i), folder: "/nas"}
			l.mounts = append(l.mounts, m)
			l.folderProbes.DoChan(m.pathPrefix, func() (any, error) { return <-t.Context().Done(), nil })
		}
		start := time.Now()
		if n := len(l.Alerts()); n != 10 || time.Since(start) > folderProbeTimeout {
			t.Errorf("%d alerts after %v", n, time.Since(start))
		}
	})
}
