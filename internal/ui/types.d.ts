// The parts of the API's responses that the type-checked files use, and what a page returns to main.js.

/** What h and patch accept as children. */
export type Content = Node | string | number | false | null | undefined | Content[];

export type KeyID = { key?: string; key64?: string };

/** A key's value, or a watch event. */
export interface Item extends KeyID {
  type?: 'put' | 'delete';
  value?: string;
  value64?: string;
  create_revision?: number;
  mod_revision: number;
  version?: number;
  lease?: number | string;
  evictable?: boolean;
  reason?: string;
  prev?: Item;
}

/** The size of a folder, or without a prefix, that of the keys in no folder. */
export interface Usage {
  prefix?: string;
  prefix64?: string;
  keys: number;
  bytes: number;
  quota?: { limit_bytes: number; used_bytes: number; evictable_bytes?: number; counting: boolean };
}

/** A gap is rewound if the cluster is behind the watch, because another cluster has replaced it. */
export type WatchFrame = { type: 'change'; revision: number; events: Item[] } | { type: 'gap'; rewound: boolean };

/** What api.js throws. */
export interface Failure extends Error {
  code?: string;
  status?: number;
  outcome?: 'not_applied' | 'unknown';
  unavailable?: boolean;
  mod_revision?: number;
}

export interface ClusterEvent {
  t: number;
  kind: 'gone' | 'back' | 'leads' | 'leaderless' | 'restarted';
  node: string;
  term?: number;
  cause?: 'election' | 'reelection' | 'transfer';
  /** The members whose samples the event rests on. The page's own observations have none. */
  witnesses?: string[];
}

export interface Page {
  /** Called when the address changes within the page. */
  go?(): void;
  end(): void;
}
