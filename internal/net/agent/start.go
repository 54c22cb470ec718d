package agent

// The node has to start discovery, but the constructor must stay out of the public API. Package discovery therefore
// cannot export it. This package cannot call it either, because discovery imports this package. Discovery registers
// the constructor here instead. For the same reason its types are parameters: C is always discovery.Config, and D is
// always *discovery.Discovery.

// registered holds the function that was passed to Register. It is written once, during initialization.
var registered any

// Register sets the function that [Start] calls. Only the init function of package discovery may call it.
func Register[D, C any](start func(Env, C) (D, Agent, error)) { registered = start }

// Start publishes the node's entry with the host's incarnation and starts to search for peers. It does not wait for
// them. It returns the public and the internal interface of the same discovery instance. It panics if D and C are not
// the registered types.
func Start[D, C any](env Env, cfg C) (D, Agent, error) {
	return registered.(func(Env, C) (D, Agent, error))(env, cfg)
}
