package quorate

import "time"

var clockOrigin = time.Now()

// A moment is a reading of both clocks. The monotonic clock stops while the machine is suspended,
// and an operator can set the wall clock back. [time.Time.Sub] would use only the former.
type moment struct {
	monotonic time.Duration
	wall      time.Duration
}

func readClocks() moment {
	now := time.Now()
	return moment{monotonic: now.Sub(clockOrigin), wall: time.Duration(now.UnixNano())}
}

// since returns the elapsed time by the clock that has advanced more.
func (m moment) since(earlier moment) time.Duration {
	return max(m.monotonic-earlier.monotonic, m.wall-earlier.wall)
}
