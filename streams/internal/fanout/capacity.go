package fanout

// capacity is a limit that its contents may temporarily exceed. Only half of what leaves reduces the excess, and the other
// half makes room. Otherwise, a slow consumer would block the other consumers until the whole excess is gone.
type capacity struct {
	limit Limits
	slack Limits // twice the permitted excess
}

// items and bytes return the limit, including the permitted excess.
func (c *capacity) items() int { return c.limit.Items + c.slack.Items/2 }
func (c *capacity) bytes() int { return c.limit.Bytes + c.slack.Bytes/2 }

// permit makes room for the contents used.
func (c *capacity) permit(used Limits) {
	c.slack = Limits{Items: 2 * max(0, used.Items-c.limit.Items), Bytes: 2 * max(0, used.Bytes-c.limit.Bytes)}
}

// resize replaces the limit. The capacity that the contents already use remains as an excess.
func (c *capacity) resize(limit, used Limits) {
	slack := func(slack, before, after, used int) int {
		// The 1 keeps half a unit that has left, so that a resize after each item does not prevent progress.
		return max(0, min(slack+2*(before-after), 2*(used-after)+1))
	}
	c.slack.Items = slack(c.slack.Items, c.limit.Items, limit.Items, used.Items)
	c.slack.Bytes = slack(c.slack.Bytes, c.limit.Bytes, limit.Bytes, used.Bytes)
	c.limit = limit
}

// release records that contents have left.
func (c *capacity) release(items, bytes int) {
	c.slack = Limits{Items: max(0, c.slack.Items-items), Bytes: max(0, c.slack.Bytes-bytes)}
}
