package main

import "holdfast"

// goSDK runs the work under a lock as an application does, with the SDK's defaults.
func goSDK(target string) lockClient {
	client := must(holdfast.New(holdfast.Config{Servers: []string{target}}))
	return lockClient{close: client.Close, lockAndUnlock: func(name string, hold func()) {
		check(client.Do(background, holdfast.Exclusive(name), func(*holdfast.Lease) error {
			hold()
			return nil
		}))
	}}
}
