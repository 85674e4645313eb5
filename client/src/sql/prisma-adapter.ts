interface Statement {
  build(): unknown;
}

/** The part of a Prisma 8 client or transaction that its adapter needs. */
export interface PrismaDatabase {
  readonly raw: {
    sql(text: TemplateStringsArray): {
      returnsRow(columns: { readonly answer: 'pg/text@1' }): Statement;
      affectedCount(): Statement;
    };
  };
  query(plan: never): PromiseLike<unknown>;
  execute(plan: never): PromiseLike<{ readonly affectedRows: number }>;
}

/**
 * Returns the adapter for a Prisma 8 client or transaction, as in `fence(prismaAdapter(tx), lease)`. It is for
 * Holdfast's own statements: for any other query it returns only the number of rows.
 */
export function prismaAdapter(database: PrismaDatabase): (text: string) => Promise<unknown> {
  if (typeof database?.raw?.sql !== 'function') {
    throw new TypeError('query adapter is for Prisma 8: with Prisma 6 or 7, pass (text) => db.$queryRawUnsafe(text)');
  }
  return async (text) => {
    // Prisma takes SQL only as a tagged template. One without values is sent as it is.
    const statement = database.raw.sql(Object.assign([text], { raw: [text] }));
    // Prisma returns only declared columns, and `answer` is the only column that Holdfast reads through an adapter.
    if (!text.endsWith(' as answer')) {
      return (await database.execute(statement.affectedCount().build() as never)).affectedRows;
    }
    return await database.query(statement.returnsRow({ answer: 'pg/text@1' }).build() as never);
  };
}
