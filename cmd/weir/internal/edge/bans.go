package edge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"sync"
	"time"

	"weir/admission"
	"weir/proxy/textfile"
)

// bansFileSuffix follows the name of -source-file in the name of the file that stores the manual bans. They have a file
// of their own, so that every release can read the sources.
const bansFileSuffix = ".bans"

// A banSet holds the expiry times of manual bans. Its JSON form is stored, and shared with other releases.
type banSet = map[netip.Prefix]time.Time

// A banKeeper copies the manual bans of admission control to a file and to the older processes.
type banKeeper struct {
	gate       *admission.Gate
	sourceFile string // empty if the bans are not stored
	older      olderProcesses

	mu sync.Mutex // serializes sync, including its I/O
}

// load applies the stored bans.
func (k *banKeeper) load() error {
	if k.sourceFile == "" {
		return nil
	}
	var bans banSet
	text, err := textfile.ReadFile(k.sourceFile+bansFileSuffix, maxSharedFile)
	if err == nil {
		err = json.Unmarshal(text, &bans)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("-source-file: %s: %w", k.sourceFile+bansFileSuffix, err)
	}
	k.gate.UpdateBans(bans)
	return nil
}

// sync follows each change of the bans. The error says that they are not stored.
func (k *banKeeper) sync() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	bans := k.gate.ManualBans()
	for _, p := range k.older {
		callOlder[struct{}](context.Background(), p, setBansRequest, bans)
	}
	if err := k.save(bans); err != nil {
		return fmt.Errorf("the bans are in effect, but cannot be stored: %w", err)
	}
	return nil
}

func (k *banKeeper) save(bans banSet) error {
	if k.sourceFile == "" {
		return nil
	}
	if len(bans) == 0 {
		if err := os.Remove(k.sourceFile + bansFileSuffix); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.MarshalIndent(bans, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(k.sourceFile, bansFileSuffix, text)
}

// replace makes bans the only manual bans, and disconnects their viewers.
func (k *banKeeper) replace(bans banSet) {
	changes := banSet{}
	for p := range k.gate.ManualBans() {
		changes[p] = time.Time{} // lifted, unless bans has it
	}
	maps.Copy(changes, bans)
	k.gate.UpdateBans(changes)
}
