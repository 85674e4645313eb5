import type { DynamicModule, FactoryProvider, ModuleMetadata, OnModuleDestroy } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, ModulesContainer } from '@nestjs/core';
import { checkInteger, MAX_WAIT_MS } from '../arguments/validation.js';
import { Client } from '../client.js';
import { type ConnectOptions, connect } from '../connect.js';
import { MethodRunner } from './method-runner.js';

class HoldfastShutdownModule {}

/**
 * Tells `MethodRunner` of a shutdown before the application's hooks close what a run needs. Nest destroys modules in
 * the order of their distance from the root, and global ones such as `HoldfastModule` last. It has no earlier hook, so
 * this module puts itself before the root.
 */
const SHUTDOWN_NOTICE: DynamicModule = {
  module: HoldfastShutdownModule,
  providers: [
    {
      provide: Symbol('HoldfastShutdownNotice'),
      inject: [ModulesContainer, MethodRunner],
      useFactory: (modules: ModulesContainer, runner: MethodRunner): OnModuleDestroy => {
        for (const each of modules.values()) if (each.metatype === HoldfastShutdownModule) each.distance = -1;
        return { onModuleDestroy: () => runner.stop() };
      },
    },
  ],
};

const DEFAULT_FINISH_MS = 20_000;
const OPTIONS = Symbol('HoldfastModuleOptions');

/** The options of `connect`, with its targets. */
export interface HoldfastModuleOptions extends ConnectOptions {
  readonly targets: string | readonly string[];
  /** How long shutdown waits for work that holds a lease, in milliseconds. Default 20,000. */
  readonly finishWithinMs?: number | undefined;
}

/** Makes the module's options from other providers, such as a `ConfigService`. */
export type HoldfastModuleAsyncOptions = Pick<ModuleMetadata, 'imports'> &
  Pick<FactoryProvider<HoldfastModuleOptions>, 'inject' | 'useFactory'>;

/** Provides one `Client` to the whole application, and closes it gracefully at shutdown. */
export class HoldfastModule {
  /** Nest creates the module. */
  private constructor() {}

  /** Configures the module with fixed options. */
  static forRoot(options: HoldfastModuleOptions): DynamicModule {
    return HoldfastModule.forRootAsync({ useFactory: () => options });
  }

  /** Configures the module with options from a factory. */
  static forRootAsync({ imports = [], inject = [], useFactory }: HoldfastModuleAsyncOptions): DynamicModule {
    return {
      module: HoldfastModule as unknown as DynamicModule['module'],
      global: true,
      imports: [DiscoveryModule, SHUTDOWN_NOTICE, ...imports],
      providers: [
        { provide: OPTIONS, inject, useFactory },
        { provide: Client, inject: [OPTIONS], useFactory: openClient },
        {
          provide: MethodRunner,
          inject: [Client, DiscoveryService, OPTIONS],
          useFactory: (client: Client, discovery: DiscoveryService, options: HoldfastModuleOptions) =>
            new MethodRunner(client, discovery, options.finishWithinMs ?? DEFAULT_FINISH_MS),
        },
      ],
      exports: [Client, MethodRunner],
    };
  }
}

function openClient({ targets, finishWithinMs, ...options }: HoldfastModuleOptions): Promise<Client> {
  if (finishWithinMs !== undefined) checkInteger('finishWithinMs', finishWithinMs, 0, MAX_WAIT_MS);
  return connect(targets, options);
}
