import type { ComponentProps } from "preact";
import { offsetOf, Pager, pageSize } from "./pager";
import { Empty } from "./states";
import { Table } from "./table";

type Props<T> = Parameters<typeof Table<T>>[0] & Omit<ComponentProps<typeof Pager>, "shown" | "total">;

/** One page of rows that are all loaded. */
export function PagedTable<T>({ label, columns, rows, rowKey, ...pager }: Props<T>) {
  const offset = offsetOf(pager.params, pager.param);
  const page = rows.slice(offset, offset + pageSize);
  return (
    <>
      {page.length > 0 ? (
        <Table label={label} columns={columns} rows={page} rowKey={rowKey} />
      ) : (
        <Empty title="This page is past the end of the list" />
      )}
      {page.length < rows.length && <Pager {...pager} shown={page.length} total={rows.length} />}
    </>
  );
}
