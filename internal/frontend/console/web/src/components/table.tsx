import type { ComponentChildren } from "preact";

export interface Column<T> {
  title: string;
  /** Explains the column, as the tooltip of its title. */
  hint?: string;
  cell: (row: T) => ComponentChildren;
  /** Numbers and buttons are aligned to the right. */
  right?: boolean;
  /** Makes the title a button that sorts by the column. */
  sort?: { order?: "ascending" | "descending"; onClick: () => void };
}

interface Props<T> {
  label: string;
  /** False stands for a column that is left out. */
  columns: (Column<T> | false)[];
  rows: T[];
  rowKey: (row: T) => string;
}

/** On a narrow screen the table scrolls, also by keyboard. */
export function Table<T>({ label, columns, rows, rowKey }: Props<T>) {
  const shown = columns.filter((column) => column !== false);
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={`${label} table`}>
      <table aria-label={label}>
        <thead>
          <tr>
            {shown.map(({ title, hint, right, sort }) => (
              <th key={title} scope="col" title={hint} class={right ? "right" : undefined} aria-sort={sort?.order}>
                {sort ? (
                  <button type="button" class="sort" onClick={sort.onClick}>
                    {title}
                  </button>
                ) : (
                  title
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {shown.map(({ title, right, cell }) => (
                <td key={title} class={right ? "right" : undefined}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
