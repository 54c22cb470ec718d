export declare const childProgram: string;
